import { LockService } from '../../lib/core/lock-service';
import { FakeClock, TestLockBackend } from '../../lib/testing';
import { track } from './support';

/** Creates a service and fake transactions. The tests with real transactions are in test/backends/sql/within.test.ts. */
function withTransactions() {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const transactions = { tx: {}, withTransaction: <T>(work: () => Promise<T>) => work() };
  return { clock, backend, transactions, locks: new LockService({ backend }) };
}

describe('acquireWithin', () => {
  test.each([
    [undefined, 10_000],
    ['2s', 2_000],
  ])('rejects with LockTimeoutError after waitTimeout: %s', async (waitTimeout, ms) => {
    const { clock, backend, locks } = withTransactions();
    await backend.holdElsewhere('k');
    const waiting = track(locks.acquireWithin({}, ['a', 'k'], { waitTimeout }));
    await clock.advance(ms - 1);
    expect(waiting.state).toBe('pending');
    await clock.advance(1);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'a', waited: ms });
    expect(clock.pending).toBe(0);
  });

  test('waits without a limit with waitTimeout: Infinity, until the signal aborts or the lock is free', async () => {
    const { clock, backend, locks } = withTransactions();
    const release = await backend.holdElsewhere('k');
    const ending = new AbortController();
    const [first, second] = [ending.signal, undefined].map((signal) =>
      track(locks.acquireWithin({}, 'k', { signal, waitTimeout: Infinity })),
    );
    await clock.advance(3_600_000);
    ending.abort('enough');
    await release();
    await clock.advance(0);
    expect(first!.error).toBe('enough');
    expect(second!.value).toEqual({ fencingToken: expect.any(BigInt) });
    await expect(locks.acquireWithin({}, 'k', { signal: AbortSignal.abort('before') })).rejects.toBe('before');
  });

  test('stops waiting at a shutdown, except inside a running critical section', async () => {
    const { clock, backend, locks } = withTransactions();
    const release = await backend.holdElsewhere('k');
    const outside = track(locks.acquireWithin({}, 'k'));
    const inside = track(locks.run('outer', () => locks.acquireWithin({}, 'k')));
    await clock.advance(0);

    const closing = track(locks.close());
    await clock.advance(0);
    expect(outside.error).toMatchObject({ code: 'LOCK_NOT_READY', key: 'k' });
    expect([inside.state, closing.state]).toEqual(['pending', 'pending']);

    await release();
    await clock.advance(0);
    expect([inside.state, closing.state]).toEqual(['fulfilled', 'fulfilled']);
  });

  test('is refused after a shutdown', async () => {
    const { locks } = withTransactions();
    await locks.close();
    await expect(locks.acquireWithin({}, 'k')).rejects.toMatchObject({ code: 'LOCK_NOT_READY', key: 'k' });
  });
});

describe('the option transactions', () => {
  test('runs sections in transactions, with locks that have their usual properties', async () => {
    const { backend, transactions, clock } = withTransactions();
    const locks = new LockService({ backend, transactions });
    const section = jest.fn(async (lock) => {
      expect(locks.current()).toBe(lock);
      expect([lock.held, lock.fencingToken > 0n, lock.remainingTime()]).toEqual([true, true, Infinity]);
      return 'done';
    });
    await expect(locks.run(['a', 'b'], async () => locks.run('c', section))).resolves.toBe('done');
    await locks.close();
    expect(clock.pending).toBe(0);
  });

  test('lets acquireWithin join the transaction of a section with the same key', async () => {
    const { backend, transactions } = withTransactions();
    const locks = new LockService({ backend, transactions });
    const again = () => locks.acquireWithin(transactions.tx, 'k');
    await expect(locks.run('k', again)).resolves.toEqual({ fencingToken: expect.any(BigInt) });
  });

  test('refuses shared locks, and objects that cannot run transactions', async () => {
    const { backend, transactions } = withTransactions();
    const locks = new LockService({ backend, transactions });
    await expect(locks.run('k', () => {}, { mode: 'shared' })).rejects.toThrow('Expected "mode" to be "exclusive"');
    expect(() => new LockService({ backend, transactions: {} as never })).toThrow(
      'Expected "transactions" to be a TransactionHost, or another object with "tx" and "withTransaction", got an object',
    );
  });
});
