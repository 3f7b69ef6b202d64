import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockReentryError } from '../../../lib/core/errors';
import type { LockService } from '../../../lib/core/lock-service';
import { installMappers } from '../../mappers/install';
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

const emitter = new EventEmitter();

/** How the method calls a method with the same key. `later` gets what it does not await. */
const CALLS: Record<string, (call: Body, later: (unawaited: Promise<void>) => void) => Promise<unknown>> = {
  awaited: (call) => call(),
  'Promise.all': (call) => Promise.all([call(), call()]),
  'not awaited': async (call, later) => later(call()),
  event: async (call, later) => {
    emitter.once('event', () => later(call()));
    emitter.emit('event');
  },
  timer: async (call, later) => void setTimeout(() => later(call())),
};

/** What the call does, by whether locks are leases. */
const isAwaited = (call: string): boolean => call === 'awaited' || call === 'Promise.all';
const answerTo = (call: string, leases: boolean): string => {
  if (!isAwaited(call)) return 'waits';
  return leases ? 'is refused' : 'joins';
};

/** How long a section goes on after the call, in ms. Without the rule, the call would begin its section meanwhile. */
const GOES_ON = 30;

/** For each way to call a method with the key of the current section: whether the call joins it, waits for it, or is refused. */
export function describeCalls(libraries: readonly (keyof typeof LIBRARIES)[]): void {
  beforeAll(installMappers);

  describe.each(DATABASES)('in $name, a call with the key of the section that makes it', (database) => {
    const at = useDatabase(database);
    // With leases, V8 must see who awaits a call, which these two hide.
    const isHidden = (library: string): boolean => library === 'typeorm-transactional' || library === 'MikroORM';
    // The libraries do the same in both databases, and the rule does the same with all libraries.
    const setups = (database.name === 'PostgreSQL' ? libraries : libraries.slice(0, 1)).flatMap((library) =>
      (isHidden(library) ? [false] : [true, false]).map((leases) => ({ library, leases })),
    );

    describe.each(setups)('$library, leases: $leases', ({ library: name, leases }) => {
      let library: Library;
      beforeEach(async () => {
        const type = database.name === 'PostgreSQL' ? 'postgres' : 'mysql';
        library = await LIBRARIES[name]({ type, url: at().server.url });
      });
      afterEach(() => library?.close());

      const cells = Object.keys(CALLS).flatMap((call) =>
        Object.keys(ARRANGEMENTS).map((arrangement) => ({ call, arrangement, answer: answerTo(call, leases) })),
      );
      test.each(cells)('$call, $arrangement: $answer', async ({ call, arrangement, answer }) => {
        const strategy = leases ? 'lease' : 'transaction';
        const locks = await at().service({ strategy }, leases ? {} : { transactions: library.transactions });
        await at().query("INSERT INTO counters VALUES ('n', 0)");
        const order: string[] = [];
        const work = (section: string) => async (): Promise<void> => {
          order.push(section);
          // With leases, the application decides what is in which transaction.
          const query = leases ? (sql: string) => at().query(sql) : library.query;
          const [row] = await query('SELECT number FROM counters');
          await sleep(5);
          await query(`UPDATE counters SET number = ${Number(row!['number']) + 1}`);
          order.push(`/${section}`);
        };
        const unawaited: Promise<void>[] = [];
        const method = ARRANGEMENTS[arrangement as keyof typeof ARRANGEMENTS](locks, library, async () => {
          order.push('method');
          const inner = (): Promise<void> => locks.run('k', work('call'));
          await CALLS[call]!(inner, (promise) => unawaited.push(promise));
          await sleep(GOES_ON);
          await work('rest')();
          order.push('/method');
        });
        if (answer === 'is refused') {
          await expect(method).rejects.toThrow(LockReentryError);
          return;
        }
        await method;
        await Promise.all(unawaited);
        const calls = Array.from({ length: call === 'Promise.all' ? 2 : 1 }, () => ['call', '/call']).flat();
        const rest = ['rest', '/rest', '/method'];
        expect(order).toEqual(['method', ...(answer === 'joins' ? [...calls, ...rest] : [...rest, ...calls])]);
        expect(await at().query('SELECT number FROM counters')).toEqual([{ number: 1 + calls.length / 2 }]);
      });
    });
  });
}
