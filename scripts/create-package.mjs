// `npm run create-package` publishes an empty version 0.0.0, because npm accepts a trusted publisher only for a package that exists.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root, run } from './run.mjs';

if (process.argv.length > 2) {
  console.error(
    `Expected no arguments, got "${process.argv.slice(2).join(' ')}". This command publishes version 0.0.0.`,
  );
  process.exit(2);
}

const { name, description, license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const cwd = mkdtempSync(join(tmpdir(), 'nestlock-create-'));
process.on('exit', () => rmSync(cwd, { recursive: true, force: true }));

writeFileSync(join(cwd, 'package.json'), JSON.stringify({ name, version: '0.0.0', description, license }));
writeFileSync(join(cwd, 'README.md'), `# ${name}\n\nThis version is empty. Install a later one.\n`);
// npm keeps the terminal, so that it can ask for the second factor.
process.exitCode = await run('npm', ['publish', '--access', 'public'], { cwd, shell: process.platform === 'win32' });
