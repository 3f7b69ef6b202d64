// Calls with `reentrant: true` share one lock in the store, so only the process can make them exclude each other.
import { LockService } from '../../lib/core/lock-service';
import type { RunOptions } from '../../lib/core/options';
import { sleep as sleepOn } from '../../lib/core/runtime/clock';
import { FakeClock, TestLockBackend } from '../../lib/testing';
import { track } from './support';

const WRITER: RunOptions = {};
const READER: RunOptions = { mode: 'shared' };
const LIMITED: RunOptions = { permits: 3 };

function setUp() {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const locks = new LockService({ backend });
  const order: string[] = [];

  const sleep = (ms: number): Promise<void> => sleepOn(clock, ms);
  const join = (options: RunOptions, work: () => unknown): Promise<unknown> =>
    locks.run('k', work, { ...options, reentrant: true });

  /** Makes a joined call that records its start and its end. */
  const step = (name: string, options: RunOptions, ms = 10): Promise<unknown> =>
    join(options, async () => {
      order.push(name);
      await sleep(ms);
      order.push(`/${name}`);
    });

  /** Runs the outermost critical section to its end. */
  async function play(options: RunOptions, work: () => unknown) {
    const outer = track(locks.run('k', work, options));
    while (outer.state === 'pending') await clock.advance(10);
    return { ...outer, order: order.join(' ') };
  }

  return { clock, backend, locks, order, sleep, join, step, play };
}

describe('calls that join the same critical section', () => {
  test.each<[string, RunOptions, RunOptions]>([
    ['writers', WRITER, WRITER],
    ['calls with permits, under an exclusive lock', WRITER, LIMITED],
    ['calls with permits, under a permit', LIMITED, LIMITED],
    ['calls with more permits than the lock', LIMITED, { permits: 10 }],
    ['readers under a permit', LIMITED, READER],
  ])('run one at a time: %s', async (_, outer, inner) => {
    const { step, play } = setUp();
    const { order } = await play(outer, () => Promise.all([step('a', inner), step('b', inner)]));
    expect(order).toBe('a /a b /b');
  });

  test.each([WRITER, READER])('run together if they are readers, under a lock with %j', async (outer) => {
    const { step, play } = setUp();
    const { order } = await play(outer, () => Promise.all([step('a', READER), step('b', READER)]));
    expect(order).toBe('a b /a /b');
  });

  test('keep readers and writers apart, in the order of the calls', async () => {
    const { step, play } = setUp();
    const calls = () => [
      step('r1', READER, 30),
      step('r2', READER),
      step('w', WRITER),
      step('r3', READER),
      step('r4', READER),
    ];
    const { order } = await play(WRITER, () => Promise.all(calls()));
    expect(order).toBe('r1 r2 /r2 /r1 w /w r3 r4 /r3 /r4');
  });

  test('time out after their waitTimeout, without letting the next call in early', async () => {
    const { step, play } = setUp();
    const calls = () => [step('a', WRITER, 100), step('late', { waitTimeout: 20 }), step('b', READER)];

    const { order, value } = await play(WRITER, () => Promise.allSettled(calls()));

    expect(order).toBe('a /a b /b');
    expect(value).toMatchObject([
      {},
      { reason: { code: 'LOCK_TIMEOUT', message: expect.stringContaining('another reentrant call') } },
      {},
    ]);
  });

  test('start once the writer before them has timed out, if they are readers beside a reader', async () => {
    const { step, play } = setUp();
    const calls = () => [step('a', READER, 100), step('late', { waitTimeout: 20 }), step('b', READER)];
    const { order } = await play(WRITER, () => Promise.allSettled(calls()));
    expect(order).toBe('a b /b /a');
  });

  test('do not wait for a writer that waits for their own caller', async () => {
    const { sleep, join, step, play } = setUp();
    const reader = () => join(READER, () => sleep(10).then(() => step('inner', READER)));
    const { order } = await play(WRITER, () => Promise.all([reader(), step('w', WRITER)]));
    expect(order).toBe('inner /inner w /w');
  });

  test('find the lock free after an awaited sibling, even if they do not wait', async () => {
    const { step, play } = setUp();
    const { order } = await play(WRITER, async () => {
      await step('a', { waitTimeout: 0 });
      await step('b', { waitTimeout: 0 });
    });
    expect(order).toBe('a /a b /b');
  });

  test('wait for a joined call that has outlasted an earlier sibling', async () => {
    const { sleep, join, step, play } = setUp();
    const fail = (): Promise<never> => sleep(10).then(() => Promise.reject(new Error('mine')));
    const failing = () => join(WRITER, () => Promise.all([step('a', WRITER, 50), step('b', WRITER), fail()]));

    const { order } = await play(WRITER, () => Promise.allSettled([failing(), step('sibling', WRITER)]));

    expect(order).toBe('a /a sibling /sibling b /b');
  });

  test('exclude each other after their joined caller has ended', async () => {
    const { sleep, join, step, play } = setUp();
    const twoLevels = () =>
      join(WRITER, () => sleep(30).then(() => Promise.all([step('a', WRITER), step('b', WRITER)])));

    const { order } = await play(WRITER, () => join(WRITER, () => void twoLevels()));

    expect(order).toBe('a /a b /b');
  });

  test('neither start nor acquire their other keys if the lock was lost while they waited', async () => {
    const { backend, locks, join, play } = setUp();
    const acquire = jest.spyOn(backend, 'acquire');
    const work = jest.fn();
    const calls = () => [
      join(WRITER, () => backend.lose('k')),
      join(WRITER, work),
      locks.run(['k', 'other'], work, { reentrant: true }),
    ];

    const { error } = await play(WRITER, () => Promise.allSettled(calls()));

    expect(error).toMatchObject({ code: 'LOCK_LOST' });
    expect(work).not.toHaveBeenCalled();
    expect(acquire).toHaveBeenCalledTimes(1);
  });
});

test.each([WRITER, READER, LIMITED])('a recursion with %j does not wait for itself', async (options) => {
  const { join, play } = setUp();
  let leaves = 0;
  const walk = (depth: number): Promise<unknown> =>
    join(options, () => (depth === 0 ? leaves++ : Promise.all([walk(depth - 1), walk(depth - 1)])));

  const { state } = await play(options, () => walk(4));

  expect([state, leaves]).toEqual(['fulfilled', 16]);
});

describe('a call that needs a stricter lock than its caller has', () => {
  test.each<[string, RunOptions]>([
    ['no limit', READER],
    ['more permits', { permits: 4 }],
  ])('is refused if the lock has %s', async (_, outer) => {
    const { step, play } = setUp();
    const { error, order } = await play(outer, () => step('limited', LIMITED));
    expect(error).toMatchObject({ code: 'LOCK_REENTRY', message: expect.stringContaining('the same "permits"') });
    expect(order).toBe('');
  });

  test('is refused if it is exclusive, even if the lock has only one permit', async () => {
    const { step, play } = setUp();
    const { error } = await play({ permits: 1 }, () => step('writer', WRITER));
    expect(error).toMatchObject({ code: 'LOCK_REENTRY', message: expect.stringContaining('cannot become exclusive') });
  });
});

describe('a writer inside a reader that has joined an exclusive lock', () => {
  test('waits for the other readers, and keeps new ones out', async () => {
    const { sleep, join, step, play } = setUp();
    const upgrade = () => join(READER, () => step('w', WRITER, 50));
    const lateReader = () => sleep(50).then(() => step('late', READER));

    const { order } = await play(WRITER, () => Promise.all([step('r', READER, 30), upgrade(), lateReader()]));

    expect(order).toBe('r /r w /w late /late');
  });

  test('times out instead of overlapping with the writer of another reader', async () => {
    const { sleep, join, step, play } = setUp();
    const upgrade = (name: string, waitTimeout: number) =>
      join(READER, () => sleep(10).then(() => step(name, { waitTimeout })));

    const { order, value } = await play(WRITER, () => Promise.allSettled([upgrade('a', 50), upgrade('b', 500)]));

    expect(order).toBe('b /b');
    expect(value).toMatchObject([{ reason: { code: 'LOCK_TIMEOUT' } }, { status: 'fulfilled' }]);
  });
});
