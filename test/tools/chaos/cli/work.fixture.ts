// What `nestlock run` runs. Arguments: its file, run and key, for how long it works, and for how long after a signal, in ms.
import { openSync, writeSync } from 'node:fs';
import { now } from '../history';
import { ENDING, type Line, SIGNALS } from './history';

const [path, run, key, life, patience] = process.argv.slice(2) as [string, string, string, string, string];
const file = openSync(path, 'a');
let end = now() + Number(life);

function write(heard?: string): void {
  const line: Line = { at: now(), run, key, ...(heard && { heard }) };
  writeSync(file, `${JSON.stringify(line)}\n`);
}

for (const name of SIGNALS) process.on(name, () => write(name));
for (const name of ENDING) process.on(name, () => (end = Math.min(end, now() + Number(patience))));
setInterval(() => (now() < end ? write() : process.exit()), 20);
