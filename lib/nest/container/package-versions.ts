import { readFileSync } from 'node:fs';
import { warnOnce } from './nest-copies';

/** Matches a file that every release of nestlock has, and captures the package's folder. */
const SERVICE_FILE = /^(.+)[\\/](?:dist|lib)[\\/]core[\\/]lock-service\.[jt]s$/;

/**
 * Warns if the loaded copies of nestlock differ in their minor version.
 * Searches `require.cache`, since no copy registers its version.
 */
export function warnOfMixedVersions(): void {
  const folders = Object.keys(require.cache ?? {}).flatMap((file) => SERVICE_FILE.exec(file)?.[1] ?? []);
  const copies = folders.flatMap(describeCopy);
  const minorVersionOf = (copy: string): string => copy.split('.', 2).join();
  const minorVersions = new Set(copies.map(minorVersionOf));
  if (minorVersions.size < 2) return;

  const text =
    `Expected all copies of nestlock in this process to have the same minor version, got ${copies.join(' and ')}. ` +
    'A lock may not cover interceptors or nested calls. Depend on one version in all packages, and run "npm dedupe".';
  warnOnce(warnOfMixedVersions, text);
}

function describeCopy(folder: string): string[] {
  try {
    const { name, version } = JSON.parse(readFileSync(`${folder}/package.json`, 'utf8')) as Record<string, string>;
    return name === 'nestlock' ? [`${version} in ${folder}`] : [];
  } catch {
    return []; // the folder is not a package
  }
}
