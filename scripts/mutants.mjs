// `npm run mutants -- <arguments>`: breaks promises on purpose, and says which tests notice. See test/mutants.
import { join } from 'node:path';
import { ensureInstalled } from './ensure-installed.mjs';
import { node, root } from './run.mjs';

const ready = await ensureInstalled();
const loader = join(root, 'scripts/typescript.cjs');
process.exitCode = ready
  ? await node('--require', loader, join(root, 'test/mutants/main.ts'), ...process.argv.slice(2))
  : 1;
