// `npm start` serves the demo's shop and live page. With `-- --watch`, the Nest CLI restarts the server when a file changes.
import { ensureBuilt } from './build.mjs';
import { ensureInstalled } from './ensure-installed.mjs';
import { node, tool } from './run.mjs';
import { runSample } from './sample.mjs';

const HELP = `npm start

Starts the demo's shop, with a page that compares a ticket shop with and without locks.
With "-- --watch", the app restarts when a file changes.

Environment variables (demo/shop/settings.ts lists all of them):
  PORT  The port of the page. Default: 3000.
  HOST  The IP address to listen on. Default: 127.0.0.1. Use 0.0.0.0 in a container, and only on a trusted network:
        the page has no authentication, and it can kill the instances that it has started.
`;

const args = process.argv.slice(2);
process.exitCode = await start();

function start() {
  if (args.length === 0) return runSample('live/main.js');
  if (args[0] === '--watch' || args[0] === '-w') return startWithNest();
  const isHelp = args[0] === '--help' || args[0] === '-h';
  if (!isHelp) console.error(`Unknown option "${args[0]}".\n`);
  console.log(HELP);
  return isHelp ? 0 : 2;
}

async function startWithNest() {
  if (!(await ensureInstalled()) || !(await ensureBuilt('lib'))) return 1;
  return node(tool('@nestjs/cli/bin/nest.js'), 'start', '--no-shell', ...args); // without a shell, signals reach the app directly
}
