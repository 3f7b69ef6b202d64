import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reportOf, spawnScript } from '../../support/processes/spawn';

const PACKAGES = { invoices: "module.exports = require('fonts');", fonts: "module.exports = 'loaded';" };

/** Installs the packages as pnpm does: "fonts" is found only if the link to "invoices" is resolved. */
async function install(project: string): Promise<void> {
  const store = join(project, 'node_modules/.pnpm/invoices@1.0.0/node_modules');
  for (const [name, source] of Object.entries(PACKAGES)) {
    await mkdir(join(store, name), { recursive: true });
    await writeFile(join(store, name, 'index.js'), source);
  }
  await symlink(join(store, 'invoices'), join(project, 'node_modules/invoices'));
  await writeFile(join(project, 'main.js'), '');
}

it('a package behind a symbolic link loads after the scan for stale descriptors', async () => {
  const project = await mkdtemp(join(tmpdir(), 'nestlock-pnpm-'));
  try {
    await install(project);
    const start = () => reportOf(spawnScript(join(__dirname, 'linked-packages.fixture.ts'), [project]));
    expect(await Promise.all([start(), start(), start()])).toEqual(['loaded', 'loaded', 'loaded']);
  } finally {
    await rm(project, { recursive: true, force: true });
  }
});
