import { NestFactory } from '@nestjs/core';
import { memoryBackend } from '../../lib/backends/memory/memory.backend';
import {
  LockConfigError,
  LockKeyError,
  LockLostError,
  LockShutdownError,
  LockUnavailableError,
} from '../../lib/core/errors';
import type { Lock } from '../../lib/core/lock';
import { LockService } from '../../lib/core/lock-service';
import { OncePerTick } from '../../lib/nest/decorators/once-per-tick.decorator';
import { LockModule } from '../../lib/nest/lock.module';
import { type BackendFaults, FakeClock, faultyBackend, TestLockBackend } from '../../lib/testing';
import { gate, track, TTL, withMemory, withScript } from './support';

const HOUR = 3_600_000;

describe('once', () => {
  test('runs the work, and then not again until its time is over', async () => {
    const { clock, locks } = withMemory();
    const send = jest.fn(() => 'sent');
    const once = () => locks.once('invoice', send, { remember: '1h' });
    await expect(once()).resolves.toEqual({ ran: true, result: 'sent' });
    await clock.advance(HOUR - 1);
    await expect(once()).resolves.toEqual({ ran: false });
    await clock.advance(1);
    await expect(once()).resolves.toEqual({ ran: true, result: 'sent' });
    await expect(locks.once('other', send, { remember: 1 })).resolves.toMatchObject({ ran: true });
    expect(send).toHaveBeenCalledTimes(3);
  });

  test('counts from the beginning of the work to the call, not to the end of its wait', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    const first = track(locks.once('job', () => end.opened, { remember: '1m' }));
    await clock.advance(59_000);
    const early = track(locks.once('job', () => 'again', { remember: '1m', waitTimeout: Infinity }));
    await clock.advance(1_000);
    const late = track(locks.once('job', () => 'next', { remember: '1m', waitTimeout: Infinity }));
    await clock.advance(HOUR);
    end.open();
    await clock.advance(0);
    expect([first.value, early.value, late.value]).toEqual([
      { ran: true, result: undefined },
      { ran: false },
      { ran: true, result: 'next' },
    ]);
  });

  test('counts from the call if an outage delays the first request to the store', async () => {
    const clock = new FakeClock();
    const store = memoryBackend({ clock });
    const [recall, outage] = [store.recall!.bind(store), gate()];
    const locks = new LockService({ backend: store });
    const job = jest.fn();
    await locks.once('job', job, { remember: '5s' });
    store.recall = (...args) => outage.opened.then(() => recall(...args));
    const delayed = track(locks.once('job', job, { remember: '5s' }));
    await clock.advance(12_000);
    outage.open();
    await clock.advance(0);
    expect(delayed.value).toEqual({ ran: false });
    await expect(locks.once('job', job, { remember: '5s' })).resolves.toMatchObject({ ran: true });
  });

  test('lets the next call do what the first one failed to do, and rejects as the work does', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    const failing = async () => {
      await end.opened;
      throw new RangeError('no paper');
    };
    const first = track(locks.once('job', failing, { remember: '1d' }));
    const second = track(locks.once('job', () => 'printed', { remember: '1d' }));
    await clock.advance(100);
    expect(second.state).toBe('pending');
    end.open();
    await clock.advance(0);
    expect(first.error).toEqual(new RangeError('no paper'));
    expect(second.value).toEqual({ ran: true, result: 'printed' });
  });

  test('keeps to waitTimeout, and to its own lock', async () => {
    const { clock, locks } = withMemory();
    const work = jest.fn();
    await locks.acquire('job');
    const waiting = track(locks.once('job', work, { remember: '1d', waitTimeout: 50 }));
    await clock.advance(50);
    expect(waiting.error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'job' });
    await expect(
      locks.run('k', () => locks.once('k', (lock) => lock.keys, { remember: 1, reentrant: true })),
    ).resolves.toEqual({ ran: true, result: ['k'] });
    expect(work).not.toHaveBeenCalled();
  });

  test('counts from when the work was due: a late takeover does not take the next tick away', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    const failing = () => end.opened.then(() => Promise.reject(new Error('out of memory')));
    const tick = (work: () => unknown) => track(locks.once('job', work, { remember: '4s', waitTimeout: Infinity }));
    tick(failing);
    const takeover = tick(() => 'first');
    await clock.advance(6_000);
    end.open();
    await clock.advance(2_000);
    const next = tick(() => 'second');
    await clock.advance(0);
    expect([takeover.value, next.value]).toEqual([
      { ran: true, result: 'first' },
      { ran: true, result: 'second' },
    ]);
  });

  // `lose` notifies the holder; `expire` does not, so only the store knows of the loss.
  test.each(['lose', 'expire'] as const)('does not count work whose lock was lost, and says so: %s', async (how) => {
    const backend = new TestLockBackend({ clock: new FakeClock() });
    const locks = new LockService({ backend });
    const once = (work: () => unknown) => locks.once('job', work, { remember: '1d', confirmRelease: false });
    await expect(once(() => (backend[how]('job'), 'half'))).rejects.toMatchObject({
      constructor: LockLostError,
      result: 'half',
    });
    await expect(once(() => 'all of it')).resolves.toEqual({ ran: true, result: 'all of it' });
  });

  test('keeps the lock after a release() in the work, until the success is recorded', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    const work = jest.fn((lock: Lock) => lock.release().then(() => end.opened));
    const calls = [1, 2].map(() => track(locks.once('job', work, { remember: '1d' })));
    await clock.advance(100);
    expect(work).toHaveBeenCalledTimes(1);

    end.open();
    await clock.advance(0);
    expect(calls.map(({ value }) => value)).toEqual([{ ran: true, result: undefined }, { ran: false }]);
    await expect(locks.inspect('job')).resolves.toMatchObject({ holders: [] });
  });

  test('releases the lock, and records nothing, if the work fails after its release()', async () => {
    const { locks } = withMemory();
    const failing = (lock: Lock) => lock.release().then(() => Promise.reject(new Error('no paper')));
    await expect(locks.once('job', failing, { remember: '1d' })).rejects.toThrow('no paper');
    await expect(locks.once('job', () => 1, { remember: '1d', waitTimeout: 0 })).resolves.toMatchObject({ ran: true });
  });

  test('does not begin work whose lock was lost meanwhile', async () => {
    const clock = new FakeClock();
    const faults: BackendFaults = {};
    const locks = new LockService({ backend: faultyBackend(memoryBackend({ clock }), faults) });
    const work = jest.fn();
    const call = track(locks.once('job', work, { remember: '1d', maxHold: '1s' }));
    faults.remember = { delayReply: 2_000 };
    await clock.advance(5_000);
    expect(call.error).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: { reason: 'maxHold' } });
    expect(work).not.toHaveBeenCalled();
  });

  test('is remembered when the store is back, as long as the lock is held', async () => {
    const clock = new FakeClock();
    const faults: BackendFaults = {};
    const locks = new LockService({ backend: faultyBackend(memoryBackend({ clock }), faults) });
    const first = track(locks.once('job', () => (faults.remember = { lose: 'request' }), { remember: '1d' }));
    await clock.advance(10_000);
    expect(first.state).toBe('pending');
    delete faults.remember;
    await clock.advance(1_000);
    expect(first.value).toMatchObject({ ran: true });
    await expect(locks.once('job', () => 'again', { remember: '1d' })).resolves.toEqual({ ran: false });
  });

  test('can be forgotten, and is done again then', async () => {
    const { locks } = withMemory();
    const once = () => locks.once('job', () => 'done', { remember: '1d' });
    await expect(locks.forget('job')).resolves.toBe(false);
    await once();
    await expect(locks.forget('job')).resolves.toBe(true);
    await expect(once()).resolves.toMatchObject({ ran: true });
    await expect(locks.forget('')).rejects.toThrow(LockKeyError);
    const { locks: other } = withScript();
    await expect(other.forget('job')).rejects.toThrow('cannot record completed work');
  });

  test('does nothing if the store does not answer, and says whether the work was done', async () => {
    const clock = new FakeClock();
    const faults: BackendFaults = { remember: { lose: 'request' } };
    const locks = new LockService({ backend: faultyBackend(memoryBackend({ clock }), faults) });
    const work = jest.fn(() => delete faults.remember);
    await expect(locks.once('job', work, { remember: '1d' })).rejects.toThrow(LockUnavailableError);
    expect(work).not.toHaveBeenCalled();
    delete faults.remember;
    const unlucky = () => (faults.remember = { lose: 'request' });
    const call = track(locks.once('job', unlucky, { remember: '1d' }));
    await clock.advance(TTL + 1_000);
    expect(call.error).toBeInstanceOf(LockUnavailableError);
    expect((call.error as Error).message).toMatch(/^The work was done, but may be repeated/);
  });

  test('does not count work that a shutdown has stopped', async () => {
    const { clock, locks, backend } = withMemory({ shutdownTimeout: '5s' });
    const work = ({ signal }: Lock) => new Promise((resolve) => signal.addEventListener('abort', resolve));
    const stopped = track(locks.once('job', work, { remember: '1d' }));
    await clock.advance(0);
    void locks.close();
    await clock.advance(5_000);
    expect(stopped.error).toMatchObject({ code: 'LOCK_LOST', reason: 'shutdown' });
    const next = track(new LockService({ backend }).once('job', () => 'done', { remember: '1d', waitTimeout: TTL }));
    await clock.advance(TTL);
    expect(next.value).toEqual({ ran: true, result: 'done' });
  });

  test('finishes within a shutdown, and is refused after it', async () => {
    const { clock, locks } = withMemory();
    const end = gate();
    const running = track(locks.once('job', () => end.opened, { remember: '1d' }));
    await clock.advance(0);
    const closing = locks.close();
    end.open();
    await clock.advance(0);
    await closing;
    expect(running.value).toEqual({ ran: true, result: undefined });
    await expect(locks.once('job', () => 1, { remember: '1d' })).rejects.toMatchObject({ code: 'LOCK_NOT_READY' });
  });

  test.each([
    ['a missing "remember"', [{}], /"remember"/],
    ['a time instead of options', ['1d'], /like \{ remember: '1d' \}, got "1d"/],
    ['a time of zero', [{ remember: 0 }], /"remember"/],
    ['a time without a unit', [{ remember: '1' }], /"remember".*unit/],
    ['minutes that may mean months', [{ remember: '1M' }], /"1m" for minutes, or "30d" for months/],
    ['shared locks', [{ remember: '1d', mode: 'shared' }], /Unknown option "mode" of once\(\)/],
    ['a typo', [{ rememer: '1d' }], /Did you mean "remember"/],
  ])('refuses %s', async (_, [options], message) => {
    const { locks } = withMemory();
    await expect(locks.once('k', () => 1, options as never)).rejects.toMatchObject({
      constructor: LockConfigError,
      message: expect.stringMatching(message),
    });
  });

  test('refuses keys without a value, no function, and backends that remember nothing', async () => {
    const { locks } = withMemory();
    await expect(locks.once('order:undefined', () => 1, { remember: '1d' })).rejects.toThrow(LockKeyError);
    await expect(locks.once('k', 'work' as never, { remember: '1d' })).rejects.toThrow('to be a function');
    const { locks: other, backend } = withScript();
    backend.grantAll();
    await expect(other.once('k', () => 1, { remember: '1d' })).rejects.toThrow('cannot record completed work');
    await expect(other.run('k', () => 'as before')).resolves.toBe('as before');
  });
});

test.each([false, true])('a job keeps its lock after release(), and runs once; takeover: %p', async (takeover) => {
  const heldAfterRelease: boolean[] = [];
  class Reports {
    @OncePerTick('report', { period: '1h', takeover })
    async send(): Promise<void> {
      const lock = app.get(LockService).current()!;
      await lock.release();
      heldAfterRelease.push(lock.held);
    }
  }

  const imports = [LockModule.forRoot({ backend: memoryBackend({ clock: new FakeClock() }) })];
  const root = { module: class AppModule {}, imports, providers: [Reports] };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  await app.get(Reports).send();
  await app.get(Reports).send();
  await app.close();
  expect(heldAfterRelease).toEqual([true]);
});

test('acquireWithin says whether the work of the transaction was done before', async () => {
  const { clock, locks } = withMemoryTransactions();
  const within = () => locks.acquireWithin({}, 'event:7', { once: '1d' });
  await expect(within()).resolves.toEqual({ fencingToken: expect.any(BigInt), done: false });
  await expect(within()).resolves.toEqual({ fencingToken: expect.any(BigInt), done: true });
  await clock.advance(24 * HOUR);
  await expect(within()).resolves.toMatchObject({ done: false });
  await expect(locks.acquireWithin({}, ['a', 'b'], { once: '1d' })).rejects.toThrow('needs a single key');
});

function withMemoryTransactions() {
  const clock = new FakeClock();
  return { clock, locks: new LockService({ backend: new TestLockBackend({ clock }) }) };
}

describe('a request that is in flight when the shutdown begins', () => {
  /** Returns a service whose store answers after 100 ms, unless it has been closed. */
  function withSlowStore(shutdownTimeout: number) {
    const clock = new FakeClock();
    const store = memoryBackend({ clock });
    const faults = { remember: { delayRequest: 100 }, inspect: { delayRequest: 100 } };
    store.close = async () => {
      const closed = () => Promise.reject(new LockUnavailableError('The backend was closed'));
      Object.assign(store, { recall: closed, forget: closed, inspect: closed, free: closed });
    };
    return { clock, locks: new LockService({ backend: faultyBackend(store, faults), shutdownTimeout }) };
  }

  test.each([10_000, 0])('does not report the store as unavailable; shutdownTimeout: %p', async (shutdownTimeout) => {
    const { clock, locks } = withSlowStore(shutdownTimeout);
    const once = track(locks.once('k', () => undefined, { remember: '1h' }));
    const others = [locks.forget('k'), locks.free('k'), locks.inspect('k')].map((call) => track<unknown>(call));
    void locks.close();
    while (once.state === 'pending') await clock.advance(100).then(() => new Promise(setImmediate));
    expect(once.error).toBeInstanceOf(LockShutdownError);
    const expected = shutdownTimeout === 0 ? expect.any(LockShutdownError) : undefined;
    expect(others.map(({ error }) => error)).toEqual(Array(3).fill(expected));
  });
});
