import { DataSource, type EntitySchema } from 'typeorm';
import type { Lock } from '../../../../lib/core/lock';
import type { LockService } from '../../../../lib/core/lock-service';
import { startPgBouncer } from '../../../support/servers/pgbouncer';
import type { PostgresServer } from '../../../support/servers/postgres';
import { until } from '../../../support/servers/until';
import { type Database, DATABASES } from '../databases';
import { closeLater, type Fixture } from '../support';

interface Setup {
  readonly name: string;
  readonly database: Database;
  /** Returns the URL for the backend. */
  urlOf(fixture: Fixture): Promise<string>;
}

export const SETUPS: readonly Setup[] = [
  ...DATABASES.map((database) => ({ name: database.name, database, urlOf: async ({ server }: Fixture) => server.url })),
  {
    name: 'PostgreSQL behind PgBouncer',
    database: DATABASES[0]!,
    async urlOf({ server }) {
      const bouncer = await startPgBouncer(server as PostgresServer);
      closeLater(() => bouncer.stop());
      return bouncer.url;
    },
  },
];

/** With this ttl, no renewal interferes with the end of a critical section. */
export const LONG_TTL = { ttl: '1h' } as const;
export const NOT_SENT = { code: 'LOCK_CONFIG', message: expect.stringContaining('This statement was not sent') };
export const FAILURE = new RangeError('The critical section has failed');
export const ENDS = ['returns', 'throws'] as const;
type End = (typeof ENDS)[number];

/** Resolves with `'ok'`, or with the promise's error. */
export function outcomeOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => 'ok',
    (error: unknown) => error,
  );
}

/** Resolves after all pending microtasks, but before any I/O, which is when an ORM passes a statement to the driver. */
export function afterMicrotasks(): Promise<void> {
  return new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)));
}

/** Runs a critical section that returns or throws after `work`, and checks the outcome of the call. */
export async function runSection(locks: LockService, end: End, work: (lock: Lock) => unknown): Promise<void> {
  const running = locks.run('k', async (lock) => {
    await work(lock);
    if (end === 'throws') throw FAILURE;
  });
  expect(await outcomeOf(running)).toBe(end === 'throws' ? FAILURE : 'ok');
}

/** Sends the statements one by one, from just after the end of the critical section. Resolves with their outcomes. */
export async function sendLate(database: Database, lock: Lock, ...statements: string[]): Promise<unknown[]> {
  const client = database.clientOf(lock);
  await afterMicrotasks();

  const outcomes: unknown[] = [];
  for (const sql of statements) outcomes.push(await outcomeOf(client.query(sql)));
  return outcomes;
}

/** Awaits the promise, but fails the test sooner than Jest would if the promise never settles. */
export async function settled(outcome: Promise<unknown>): Promise<unknown> {
  let isSettled = false;
  void outcome.then(() => (isSettled = true));
  await until('the statement to settle', () => isSettled);
  return outcome;
}

/** Opens a TypeORM `DataSource`, which is closed after the test. */
export async function openDataSource(fixture: Fixture, entities: EntitySchema[] = []): Promise<DataSource> {
  const type = fixture.database.name === 'PostgreSQL' ? 'postgres' : 'mysql';
  const source = await new DataSource({ type, url: fixture.server.url, entities, synchronize: true }).initialize();
  closeLater(() => source.destroy());
  return source;
}
