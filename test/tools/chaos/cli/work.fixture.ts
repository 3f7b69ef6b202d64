// The program that `nestlock run` starts.
// Arguments: the history file, the run's id, the key, the duration of the work in ms, and the time to exit after a signal in ms.
import { openSync, writeSync } from 'node:fs';
import { now } from '../history';
import { ENDING, type Line, SIGNALS } from './history';

const [path, run, key, life, shutdownTime] = process.argv.slice(2) as [string, string, string, string, string];
const file = openSync(path, 'a');
let end = now() + Number(life);

function write(heard?: string): void {
  const line: Line = { at: now(), run, key, ...(heard && { heard }) };
  writeSync(file, `${JSON.stringify(line)}\n`);
}

for (const name of SIGNALS) process.on(name, () => write(name));
for (const name of ENDING) process.on(name, () => (end = Math.min(end, now() + Number(shutdownTime))));
setInterval(() => (now() < end ? write() : process.exit()), 20);
