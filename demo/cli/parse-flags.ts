import { parseArgs } from 'node:util';
import type { SqlStrategy } from 'nestlock/postgres';
import { chooseStrategy } from '../shop/strategies';
import { demoBackends } from '../fleet/lock-servers';

export interface Flags {
  readonly help: boolean;
  readonly backend: string;
  /** Whether --backend was omitted. */
  readonly anyBackend: boolean;
  readonly url: string | undefined;
  /** The locking strategy of a SQL backend, or `undefined` for other backends. */
  readonly strategy: SqlStrategy | undefined;
  readonly processes: number;
  /** Whether the processes are replaced during the sale with locks, as in a deployment. */
  readonly rolling: boolean;
  /** Whether one process is killed during the sale with locks. */
  readonly crash: boolean;
  readonly buyers: number;
  readonly seats: number;
  /** The path prefix of the SVG files that show the cron runs. */
  readonly picture: string | undefined;
}

export class UsageError extends Error {}

const names = Object.keys(demoBackends).join(', ');

export const HELP = `npm run demo -- [options]

Sells the seats of one event to too many buyers at once, first without locks, then with them, and compares.

  --backend NAME   the store of the locks: ${names}
                   (default: sqlite)
  --strategy NAME  how a database keeps locks: lease, transaction, optimistic (default: lease). With the last two, the
                   seats are in the same database, and a sale is written through the transaction of its lock
  --url URL        your own server, or the path of a file for sqlite; by default, the demo starts or makes one. In your
                   database, the demo recreates the tables ticket_shop_* and drops them at the end
  --processes N    app processes, 1 to 32 (default: 3; with the memory backend: 1)
  --rolling        replace the app processes one by one during the sale with locks, as in a deployment
  --crash          kill one app process with SIGKILL during that sale, while it holds the lock that all others wait for
  --buyers N       buyers, 1 to 10000 (default: 400; with --rolling or --crash: 1500)
  --seats N        seats for sale, 1 to 100000 (default: 100; with --rolling or --crash: 1000)
  --picture PATH   draw when the cron job ran, into PATH-light.svg and PATH-dark.svg
  --help           print this text

Exit code: 0 if all checks passed, 1 if a check or the demo failed, 2 if an option is invalid.
`;

/**
 * Parses and validates the command-line arguments.
 *
 * @throws UsageError if an argument is invalid
 */
export function parseFlags(args: readonly string[]): Flags {
  const values = parse(args);
  const { rolling = false, crash = false } = values;
  const { backend = 'sqlite' } = values;
  const processes = integer('processes', values.processes ?? (backend === 'memory' ? '1' : '3'), 32);
  const isLong = rolling || crash;
  const flags = {
    help: values.help ?? false,
    backend,
    anyBackend: values.backend === undefined,
    url: values.url,
    processes,
    rolling,
    crash,
    buyers: integer('buyers', values.buyers ?? (isLong ? '1500' : '400'), 10_000),
    picture: values.picture,
    seats: integer('seats', values.seats ?? (isLong ? '1000' : '100'), 100_000),
  };
  checkBackend(flags);
  return { ...flags, strategy: strategyFor(backend, values.strategy) };
}

function parse(args: readonly string[]) {
  const text = { type: 'string' } as const;
  const options = {
    help: { type: 'boolean', short: 'h' },
    backend: text,
    url: text,
    strategy: text,
    processes: text,
    rolling: { type: 'boolean' },
    crash: { type: 'boolean' },
    buyers: text,
    seats: text,
    picture: text,
  } as const;
  try {
    return parseArgs({ args: [...args], options }).values;
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

function integer(name: string, value: string, max: number): number {
  const number = /^\d+$/.test(value) ? Number(value) : NaN;
  if (number >= 1 && number <= max) return number;
  throw new UsageError(`Expected --${name} to be an integer from 1 to ${max}, got "${value}"`);
}

function strategyFor(backend: string, value: string | undefined): SqlStrategy | undefined {
  try {
    return chooseStrategy('--strategy', value, backend);
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

function checkBackend({ backend, anyBackend, processes, rolling, crash, url }: Omit<Flags, 'strategy'>): void {
  const found = Object.hasOwn(demoBackends, backend) ? demoBackends[backend] : undefined;
  if (!found) throw new UsageError(`There is no backend "${backend}". Use one of: ${names}`);
  if (found.oneProcess && processes > 1) {
    throw new UsageError(`The ${backend} backend cannot lock ${processes} processes: ${found.oneProcess}.`);
  }
  if ((rolling || crash) && processes === 1) {
    const flag = rolling ? '--rolling' : '--crash';
    throw new UsageError(`${flag} needs several processes, so that the others can serve the buyers. Use --processes 4`);
  }
  if (!found.start && url !== undefined) throw new UsageError(`The ${backend} backend has no server: omit --url.`);
  if (anyBackend && url !== undefined) throw new UsageError('--url needs --backend: the kind of store that is there.');
}
