import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockReentryError } from '../../../../lib/core/errors';
import type { LockService } from '../../../../lib/core/lock-service';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { LIBRARIES, type Library } from './libraries';

type Body = () => Promise<void>;

/** How the locked method and `@Transactional()` are combined. */
const ARRANGEMENTS = {
  plain: (locks: LockService, _: Library, body: Body) => locks.run('k', body),
  'locked below': (locks: LockService, { transactional }: Library, body: Body) =>
    transactional(() => locks.run('k', body)),
  'locked above': (locks: LockService, { transactional }: Library, body: Body) =>
    locks.run('k', () => transactional(body)),
};

/** The lock configuration under test: the `lease` strategy, or the `transactions` option. */
type Setup = 'leases' | 'transactions';

const emitter = new EventEmitter();

/** Awaits the call, so that the async stack trace shows an awaiting function. */
async function helper(call: Body): Promise<void> {
  await call();
}

/** The ways in which a locked method calls another method with the same lock key. `later` collects the promises that are not awaited. */
const CALLS = {
  awaited: (call) => call(),
  'Promise.all': (call) => Promise.all([call(), call()]),
  'not awaited': async (call, later) => later(call()),
  'helper that is not awaited': async (call, later) => later(helper(call)),
  event: async (call, later) => {
    emitter.once('event', () => later(call()));
    emitter.emit('event');
  },
  timer: async (call, later) => void setTimeout(() => later(call())),
} satisfies Record<string, (call: Body, later: (unawaited: Promise<void>) => void) => Promise<unknown>>;

type Call = keyof typeof CALLS;

const isAwaited = (call: Call): boolean => call === 'awaited' || call === 'Promise.all';

/** The cases of one setup. An awaited call joins only with `reentrant: true`. */
const CELLS = (Object.keys(CALLS) as Call[]).flatMap((call) => {
  const outcomes = isAwaited(call) ? ['joins', 'is refused'] : ['waits'];
  return outcomes.flatMap((outcome) =>
    Object.keys(ARRANGEMENTS).map((arrangement) => ({ call, outcome, arrangement })),
  );
});

/**
 * Tests each way to call a method with the key of the current critical section: the call joins, waits, or is refused.
 *
 * @param isComplete - also runs the cases that do not depend on the ORM: those of MySQL
 */
export function describeCalls(
  libraries: readonly (keyof typeof LIBRARIES)[],
  setups: readonly Setup[],
  { isComplete = false } = {},
): void {
  const databases = DATABASES.filter(({ name }) => isComplete || name === 'PostgreSQL');
  const variants = libraries.flatMap((library) => setups.map((setup) => ({ library, setup })));

  describe.each(databases)('in $name, a call with the key of the critical section that makes it', (database) => {
    const at = useDatabase(database);
    const type = database.name === 'PostgreSQL' ? 'postgres' : 'mysql';

    describe.each(variants)('$library, $setup', ({ library: name, setup }) => {
      let library: Library;
      beforeEach(async () => {
        library = await LIBRARIES[name]({ type, url: at().server.url });
      });
      afterEach(() => library?.close());

      test.each(CELLS)('$call, $arrangement: $outcome', async ({ call, arrangement, outcome }) => {
        const locks = await (setup === 'leases'
          ? at().service({ strategy: 'lease' })
          : at().service({ strategy: 'transaction' }, { transactions: library.transactions }));
        await at().query("INSERT INTO counters VALUES ('n', 0)");
        const order: string[] = [];
        const work = (section: string) => async (): Promise<void> => {
          order.push(section);
          // With leases, the application manages its transactions itself.
          const query = setup === 'leases' ? (sql: string) => at().query(sql) : library.query;
          const [row] = await query('SELECT number FROM counters');
          await sleep(5);
          await query(`UPDATE counters SET number = ${Number(row!['number']) + 1}`);
          order.push(`/${section}`);
        };
        const unawaited: Promise<void>[] = [];
        const method = ARRANGEMENTS[arrangement as keyof typeof ARRANGEMENTS](locks, library, async () => {
          order.push('method');
          const reentrant = outcome === 'joins';
          const inner = (): Promise<void> => locks.run('k', work('call'), { reentrant });
          await CALLS[call](inner, (promise) => unawaited.push(promise));
          await sleep(30);
          await work('rest')();
          order.push('/method');
        });
        if (outcome === 'is refused') {
          await expect(method).rejects.toThrow(LockReentryError);
          return;
        }
        await method;
        await Promise.all(unawaited);
        const calls = Array.from({ length: call === 'Promise.all' ? 2 : 1 }, () => ['call', '/call']).flat();
        const rest = ['rest', '/rest', '/method'];
        expect(order).toEqual(['method', ...(outcome === 'joins' ? [...calls, ...rest] : [...rest, ...calls])]);
        expect(await at().query('SELECT number FROM counters')).toEqual([{ number: 1 + calls.length / 2 }]);
      });
    });
  });
}
