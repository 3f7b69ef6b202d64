// `npm run demo`: sells the seats of an event to too many buyers, without and with locks, and compares the results.
import { convertProcessSignalToExitCode } from 'node:util';
import { keepsLedger } from '../shop/strategies';
import { type Statistics, computeStatistics } from './statistics';
import { type Flags, HELP, parseFlags, UsageError } from './parse-flags';
import { runPhase } from './run-phase';
import { writeTimelineFiles } from './timeline-files';
import { Progress } from './progress-line';
import { demoBackends } from '../fleet/lock-servers';
import { formatTable } from './results-table';
import { checkResults } from './check-results';

class Interrupted extends Error {
  constructor(readonly exitCode: number) {
    super('Interrupted.');
  }
}

async function main(args: readonly string[]): Promise<number> {
  const flags = parseFlags(args);
  if (flags.help) {
    process.stdout.write(HELP);
    return 0;
  }
  const interruption = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.once(name, () => interruption.abort(new Interrupted(convertProcessSignalToExitCode(name))));
  }
  return demonstrate(flags, interruption.signal);
}

async function demonstrate(flags: Flags, signal: AbortSignal): Promise<number> {
  const { backend } = flags;
  console.log(`${introduce(flags)}\n`);
  const server = flags.url === undefined ? await demoBackends[backend]?.start?.() : undefined;
  try {
    const phase = { ...flags, lockUrl: flags.url ?? server?.url, progress: new Progress(), signal };
    const off = await runPhase({ ...phase, locking: false });
    const on = await runPhase({ ...phase, locking: true });
    if (flags.picture !== undefined) writeTimelineFiles(flags.picture, off, on);
    const verdict = checkResults(off, on);
    const statistics = { off: computeStatistics(off), on: computeStatistics(on) };
    console.log(
      `\n${formatTable(statistics.off, statistics.on, flags)}\n\n${explain(flags, statistics)}\n\nChecked with locking on:`,
    );
    for (const { ok, text } of verdict.checks) console.log(`  ${ok ? 'ok    ' : 'FAILED'}  ${text}`);
    if (!verdict.ok) console.log('\nA check failed: see above.');
    return verdict.ok ? 0 : 1;
  } finally {
    await server?.stop();
  }
}

function introduce({ backend, strategy, buyers, seats, processes }: Flags): string {
  const store = strategy ? `${backend} (strategy: ${strategy})` : backend;
  return (
    `A ticket shop: ${buyers} buyers for ${seats} seats, ${processes} app process${processes > 1 ? 'es' : ''}, ` +
    (keepsLedger(strategy)
      ? `locks and seats in ${store}.`
      : `locks in ${store}. The seats are in an inventory without transactions.`)
  );
}

function explain({ buyers, strategy }: Flags, { off, on }: { off: Statistics; on: Statistics }): string {
  const lock = keepsLedger(strategy) ? `'event:{eventId}', { instance: 'ledger' }` : `'event:{eventId}'`;
  const compared = `The same ${buyers} buyers came twice: without locks, and with @DistributedLock(${lock}) on the method that sells.`;
  if (off.oversold === 0) {
    return `${compared}\nThis time, nothing was oversold without locks either. Use more buyers or fewer seats (--buyers, --seats).`;
  }
  return (
    `${compared}\nWithout locks, ${off.oversold} seats were sold that did not exist; with locks, ${on.oversold}. ` +
    (strategy === 'optimistic'
      ? 'No buyer waited for a lock: of several sales at the same time, one was committed, and the others were rolled back and run again.'
      : 'With locks, there are fewer sales per second, since buyers of one event are served one after the other.')
  );
}

main(process.argv.slice(2)).then(
  (code) => (process.exitCode = code),
  (error: unknown) => {
    if (error instanceof UsageError) {
      console.error(`${error.message}\nTry "npm run demo -- --help".`);
      process.exitCode = 2;
    } else {
      console.error(`\n${error instanceof Error ? error.message : String(error)}`);
      process.exitCode = error instanceof Interrupted ? error.exitCode : 1;
    }
  },
);
