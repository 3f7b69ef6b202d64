// `npm run demo -- <arguments>` runs the ticket shop under load, without and with locks.
import { runSample } from './sample.mjs';

process.exitCode = await runSample('cli/main.js', process.argv.slice(2));
