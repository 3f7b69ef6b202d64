// `npm run setup` installs everything that an editor, ESLint and Nest's CLI need. It needs neither root nor a compiler.
import { ensureBuilt } from './build.mjs';
import { ensureInstalled } from './ensure-installed.mjs';

const isReady = (await ensureInstalled('tools')) && (await ensureBuilt('lib'));
if (isReady) console.log('The development packages are installed. "npm test" installs the servers that it needs.');
process.exitCode = isReady ? 0 : 1;
