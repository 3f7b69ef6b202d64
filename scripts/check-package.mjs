// `npm run check:package`: checks the files in the packed tarball, and runs publint and "are the types wrong" on it.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ensureBuilt } from './build.mjs';
import { ensureInstalled } from './ensure-installed.mjs';
import { comparePackedFiles } from './packed-files.cjs';
import { filesMatching, node, npm, tool } from './run.mjs';

const folder = mkdtempSync(join(tmpdir(), 'nestlock-pack-'));
process.on('exit', () => rmSync(folder, { recursive: true, force: true }));

process.exitCode = (await check()) ? 0 : 1;

async function check() {
  if (!(await ensureInstalled('tools')) || !(await ensureBuilt('lib'))) return false;
  if ((await npm('pack', '--silent', '--ignore-scripts', '--pack-destination', folder)) !== 0) return false;

  const [name] = readdirSync(folder);
  const tarball = join(folder, name);
  const publint = await node(tool('publint/src/cli.js'), 'run', '--strict', tarball);
  const attw = await node(tool('@arethetypeswrong/cli/dist/index.js'), tarball);
  const hasIntendedFiles = checkFiles(name);
  return publint === 0 && attw === 0 && hasIntendedFiles;
}

/** Reports each file that the tarball should not contain, and each that it lacks. Returns whether there are none. */
function checkFiles(tarballName) {
  const listing = execFileSync('tar', ['-tzf', tarballName], { cwd: folder, encoding: 'utf8' });
  const entries = listing.trim().split(/\r?\n/);
  const packed = entries.map((entry) => entry.replace(/^package\//, ''));

  const { unexpected, missing } = comparePackedFiles(packed, filesMatching('lib/**/*.{ts,mts}'));
  for (const path of unexpected) {
    console.error(`Expected the package not to contain ${path}. Remove it, or allow it in scripts/packed-files.cjs.`);
  }
  for (const path of missing) {
    console.error(`Expected the package to contain ${path}. Check "files" in package.json, and rebuild dist/.`);
  }
  return unexpected.length === 0 && missing.length === 0;
}
