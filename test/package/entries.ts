import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import manifest from '../../package.json';
import type { Project } from './project';
import { RESOLUTIONS, typeErrors } from './type-check';

/** The entry points of the package: `nestlock`, `nestlock/redis` … */
export const entries = Object.entries(manifest.exports)
  .filter(([, target]) => typeof target === 'object')
  .map(([path]) => path.replace(/^\./, 'nestlock'));

const importing = (names: readonly string[]): string =>
  names.map((name, i) => `import * as entry${i} from '${name}';`).join('\n');
const listOf = (names: readonly string[]): string => `[${names.map((_, i) => `entry${i}`).join(', ')}]`;
const NEST = `import * as nest from '@nestjs/common';`;
const LOADED = `console.log(entries.every((entry) => Object.keys(entry).length > 0), typeof nest.Module);`;

/** The ways to load the entry points: title, file name and script. Each script prints the output of `LOADED`, and any mismatch. */
const LOAD_SCRIPTS: readonly (readonly [string, string, (names: readonly string[]) => string])[] = [
  [
    'imported before Nest, and are the same for require',
    'first.mjs',
    (names) => `
      ${importing(names)}
      ${NEST}
      import { createRequire } from 'node:module';
      const require = createRequire(import.meta.url);
      const entries = ${listOf(names)};
      const required = ${JSON.stringify(names)}.map((name) => require(name));
      const wrong = required.flatMap((own, i) => Object.keys(own).filter((name) => entries[i][name] !== own[name]));
      if (wrong.length > 0) console.log('missing or different:', wrong);
      ${LOADED}`,
  ],
  [
    'imported after Nest',
    'last.mjs',
    (names) => `${NEST}\n${importing(names)}\nconst entries = ${listOf(names)};\n${LOADED}`,
  ],
  [
    'required',
    'required.cjs',
    (names) => `
      const entries = ${JSON.stringify(names)}.map((name) => require(name));
      const nest = require('@nestjs/common');
      ${LOADED}`,
  ],
];

/** Tests each way to load all entry points. @param node - resolves to the path of the Node.js binary */
export function describeEntries(project: () => Project, node: () => Promise<string>): void {
  it.each(LOAD_SCRIPTS)('all entries can be %s', async (_, file, source) => {
    expect(await project().run(file, source(entries), await node())).toBe('true function\n');
  });
}

/** Loads each entry point in a separate process, to detect one that works only after another has been loaded. */
export function describeEachEntry(project: () => Project): void {
  const [, file, source] = LOAD_SCRIPTS[0]!;
  it.each(entries)('%s can be the first thing that is loaded', async (entry) => {
    const name = `${entry.replaceAll('/', '-')}-${file}`;
    expect(await project().run(name, source([entry]))).toBe('true function\n');
  });
}

/**
 * Type-checks a file that imports every entry point, the given sources, and nestlock's declarations.
 *
 * @param resolutions - the module resolution modes to check, as keys of `RESOLUTIONS`
 */
export function describeTypes(
  project: () => Project,
  users: Readonly<Record<string, string>> = {},
  resolutions = Object.keys(RESOLUTIONS),
): void {
  const all = entries.map((entry, i) => `import * as entry${i} from '${entry}';\nexport const is${i} = entry${i};`);
  const sources = Object.entries({ all: all.join('\n'), ...users });

  it.each(Object.entries(RESOLUTIONS).filter(([name]) => resolutions.includes(name)))(
    'has types for a user with %s, and needs no types of others',
    async (name, resolution) => {
      const files: string[] = [];
      for (const extension of name === 'nodenext' ? ['ts', 'mts'] : ['ts']) {
        for (const [user, source] of sources) {
          const file = join(project().dir, `${user}.${extension}`);
          await writeFile(file, source);
          files.push(file);
        }
      }
      expect(typeErrors(files, resolution)).toEqual([]);
    },
  );
}
