// `npm run chaos`, `mutants`, `simulate` and `test:matrix`: installs missing packages, and runs `main.ts` in the given folder.
import { join } from 'node:path';
import { ensureInstalled } from './ensure-installed.mjs';
import { node, root } from './run.mjs';

const [folder, ...args] = process.argv.slice(2);
const ready = await ensureInstalled();
const loader = join(root, 'scripts/typescript.cjs');
process.exitCode = ready ? await node('--require', loader, join(root, folder, 'main.ts'), ...args) : 1;
