// Usage: job.fixture.ts FILE MS. Appends a line to FILE every 20 ms. Exits MS ms after a signal, or keeps running if MS is 'never'.
import { appendFileSync } from 'node:fs';

const [, , file = '', exitDelay] = process.argv;
let end = Infinity;
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'SIGUSR2'] as const)
  process.on(name, () => {
    appendFileSync(file, `${name}\n`);
    if (exitDelay !== 'never') end = Math.min(end, Date.now() + Number(exitDelay));
  });
setInterval(() => (Date.now() < end ? appendFileSync(file, `${process.pid}\n`) : process.exit()), 20);
