import { AsyncLocalStorage } from 'node:async_hooks';
import { HomeContext } from '../../lib/core/sections/contexts';
import type { Transactions } from '../../lib/core/input/options';
import { LockService } from '../../lib/core/lock-service';
import { FakeClock, TestLockBackend } from '../../lib/testing';
import { load } from '../mappers/install';
import { gate, track } from './support';

/** The tests with databases are in test/sql/transactions. */
function withTransactions(more: Partial<Transactions> = {}) {
  const clock = new FakeClock();
  const current = new AsyncLocalStorage<object>();
  const begun: object[] = [];
  const transactions: Transactions = {
    get tx() {
      return current.getStore();
    },
    withTransaction: async (work) => {
      if (current.getStore()) return work();
      begun.push({});
      return current.run(begun.at(-1)!, work);
    },
    ...more,
  };
  const locks = new LockService({ backend: new TestLockBackend({ clock }), transactions });
  return { clock, current, begun, locks };
}

/** Hides from V8 who awaits the call. */
const hidden = (call: () => Promise<unknown>): Promise<unknown> =>
  new Promise((resolve, reject) => void call().then((value) => resolve(value), reject));

describe('a call with the key of its section, in the same transaction', () => {
  test('joins when V8 has not shown for a second who awaits it, and at once after that has happened three times', async () => {
    const { clock, locks, begun } = withTransactions();
    const inner = (): Promise<unknown> => hidden(() => locks.run('k', () => 'joined'));
    const outer = (): Promise<unknown> => locks.run('k', inner);
    const times: number[] = [];
    for (let i = 0; i < 5; i++) {
      const start = clock.now();
      const call = track(outer());
      while (call.state === 'pending') await clock.advance(50);
      expect(call.value).toBe('joined');
      times.push(clock.now() - start);
    }
    expect(times.map((ms) => ms >= 1_000)).toEqual([true, true, true, false, false]);
    expect(begun).toHaveLength(5);
  });

  test('waits for the next sections if one that did not await it has gone on for long', async () => {
    const { clock, locks } = withTransactions();
    const order: string[] = [];
    const helper = async (): Promise<void> => {
      const written = await locks.run('k', () => order.push('call'));
      expect(written).toBeGreaterThan(0);
    };
    for (const ms of [1_500, 50, 50]) {
      const outer = track(
        locks.run('k', async () => {
          void helper();
          await new Promise<void>((resolve) => void clock.setTimeout(resolve, ms));
          order.push('/section');
        }),
      );
      const count = order.length;
      while (outer.state === 'pending' || order.length < count + 2) await clock.advance(10);
    }
    expect(order).toEqual(['call', '/section', '/section', 'call', '/section', 'call']);
  });

  test('waits for the end if nobody awaits it, however long that takes, and has a transaction of its own', async () => {
    const { clock, locks, begun, current } = withTransactions();
    const end = gate();
    const seen: unknown[] = [];
    let late!: Promise<unknown>;
    const outer = track(
      locks.run('k', () => {
        late = locks.run('k', () => seen.push(current.getStore()), { waitTimeout: '1h' });
        late.catch(() => undefined); // its errors are logged
        return end.opened;
      }),
    );
    await clock.advance(600_000);
    expect([outer.state, seen]).toEqual(['pending', []]);
    end.open();
    while (seen.length === 0) await clock.advance(100);
    await late;
    expect(begun).toHaveLength(2);
    expect(seen).toEqual([begun[1]]);
  });

  test('joins as soon as the section begins to await it', async () => {
    const { clock, locks, begun } = withTransactions();
    const other = gate();
    const outer = track(
      locks.run('k', async () => {
        const started = locks.run('k', () => 'joined');
        await other.opened;
        const answer = await started;
        return answer;
      }),
    );
    await clock.advance(5_000);
    expect(outer.state).toBe('pending');
    other.open();
    await clock.advance(100);
    expect(outer.value).toBe('joined');
    expect(begun).toHaveLength(1);
  });

  test('is late if nobody awaits it and the section goes on for longer than waitTimeout', async () => {
    const { clock, locks } = withTransactions();
    const end = gate();
    const answers: unknown[] = [];
    const outer = track(
      locks.run('k', () => {
        for (const waitTimeout of [0, 500])
          locks.run('k', () => 'ran', { waitTimeout }).catch((error: unknown) => answers.push(error));
        return end.opened;
      }),
    );
    await clock.advance(700);
    const message = expect.stringContaining('held by the section that made this call');
    expect(answers).toEqual([0, 500].map(() => expect.objectContaining({ code: 'LOCK_TIMEOUT', message })));
    end.open();
    await clock.advance(0);
    expect(outer.state).toBe('fulfilled');
  });
});

test('a call that leaves its transaction does so with withoutTransaction, if the application has that', async () => {
  const user = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const { clock, locks, begun, current } = withTransactions({
    withoutTransaction: (work) => current.exit(work),
  });
  await locks.run('k', () =>
    user.run('ada', () => void locks.run('k', () => seen.push(user.getStore(), current.getStore()))),
  );
  while (seen.length === 0) await clock.advance(10);
  expect(seen).toEqual(['ada', begun[1]]);
});

test('the context of home is outside those of AsyncLocalStorage and of cls-hooked', async () => {
  const home = new HomeContext();
  const storage = new AsyncLocalStorage<string>();
  const namespace = load('cls-hooked').createNamespace('away');
  const where = (): unknown[] => [storage.getStore(), namespace.get('place')];
  await storage.run('away', () =>
    namespace.runAndReturn(async () => {
      namespace.set('place', 'away');
      expect(await Promise.all([home.run(where), home.run(async () => where())])).toEqual(
        [1, 2].map(() => [undefined, undefined]),
      );
      await expect(home.run(() => Promise.reject(new Error('mine')))).rejects.toThrow('mine');
      expect(where()).toEqual(['away', 'away']);
    }),
  );
});
