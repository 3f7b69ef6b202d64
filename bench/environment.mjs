import { readFileSync } from 'node:fs';
import { cpus } from 'node:os';

export const packageOf = (path) => JSON.parse(readFileSync(new URL(path, import.meta.url), 'utf8'));

/** Returns the name and the installed version of each npm package. */
export function versionsOf(...names) {
  return names.map((name) => [name, packageOf(`../node_modules/${name}/package.json`).version.replace(/^v/, '')]);
}

/** Returns the details of the run that apply to every section: the plan, the date, the machine and the versions. */
export function factsAbout({ name }) {
  return [
    ['Form', name],
    ['Date', new Date().toISOString().slice(0, 10)],
    ['Machine', `${cpus().length} × ${cpus()[0].model.trim()}`],
    ['Node.js', process.versions.node],
    ['nestlock', packageOf('../package.json').version],
  ];
}
