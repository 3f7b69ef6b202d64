// `npm run check:package`: checks the packed tarball with publint and "are the types wrong", and its size.
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ensureBuilt } from './build.mjs';
import { ensureInstalled } from './ensure-installed.mjs';
import { node, npm, tool } from './run.mjs';

/** The maximum size of the packed tarball, in bytes. The manual takes about 155,000. */
const MAX_SIZE = 545_000;

const folder = mkdtempSync(join(tmpdir(), 'nestlock-pack-'));
process.on('exit', () => rmSync(folder, { recursive: true, force: true }));

process.exitCode = (await check()) ? 0 : 1;

async function check() {
  if (!(await ensureInstalled('tools')) || !(await ensureBuilt('lib'))) return false;
  if ((await npm('pack', '--silent', '--ignore-scripts', '--pack-destination', folder)) !== 0) return false;
  const tarball = join(folder, readdirSync(folder)[0]);
  const publint = await node(tool('publint/src/cli.js'), 'run', '--strict', tarball);
  const attw = await node(tool('@arethetypeswrong/cli/dist/index.js'), tarball);
  const { size } = statSync(tarball);
  if (size > MAX_SIZE) console.error(`Expected the package to have at most ${MAX_SIZE} bytes, got ${size}.`);
  return publint === 0 && attw === 0 && size <= MAX_SIZE;
}
