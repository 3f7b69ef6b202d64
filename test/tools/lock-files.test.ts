// Dependabot updates the root's lock file, from which a release is built. The tests use the packages of test/package-lock.json.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { dependencies } from '../../package.json';

function lockedVersions(folder: string): (name: string) => string {
  const text = readFileSync(join(__dirname, '../..', folder, 'package-lock.json'), 'utf8');
  const { packages } = JSON.parse(text) as { packages: Record<string, { version: string }> };
  return (name) => packages[`node_modules/${name}`]!.version;
}

const inRoot = lockedVersions('.');
const inTests = lockedVersions('test');

it.each([...Object.keys(dependencies), 'typescript'])(
  'test/package-lock.json has the same version of %s as package-lock.json',
  (name) => {
    expect(inTests(name)).toBe(inRoot(name));
  },
);
