import { memoryBackend } from '../../lib/backends/memory/memory.backend';
import { unavailable } from '../../lib/backends/redis/connection/failures';
import type * as clock from '../../lib/core/runtime/clock';
import { callerClock } from '../../lib/core/runtime/clock';
import { LockTimeoutError } from '../../lib/core/errors';
import { LockService } from '../../lib/core/lock-service';

const TEN_YEARS = 10 * 365 * 86_400_000;

afterEach(() => void jest.useRealTimers());

const modern = (): unknown => jest.useFakeTimers({ now: new Date('2024-01-01') });
const legacy = (): unknown => jest.useFakeTimers({ legacyFakeTimers: true });
const kinds = [
  ['modern', modern],
  ['legacy', legacy],
  ['only Date', () => jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'setTimeout', 'performance'] })],
] as const;

describe.each(kinds)('fake timers: %s', (_, install) => {
  test.each(['before', 'after'])(
    'a lock stays held however far the time jumps, if timers were faked %s it was acquired',
    async (when) => {
      const locks = new LockService({ backend: memoryBackend() });
      if (when === 'before') install();
      const lock = await locks.acquire('k');
      if (when === 'after') install();
      if (install === modern) jest.setSystemTime(new Date('2040-01-01'));
      jest.advanceTimersByTime(TEN_YEARS);
      expect(lock.held).toBe(true);
      expect(await locks.tryAcquire('k')).toBeNull();
      jest.useRealTimers();
      expect(lock.held).toBe(true);
      await lock.release();
      await locks.close();
    },
  );
});

describe('limits that the caller has set follow the fake time', () => {
  let locks: LockService;
  beforeEach(() => {
    jest.useFakeTimers();
    locks = new LockService({ backend: memoryBackend(), shutdownTimeout: 0 });
  });
  afterEach(() => {
    jest.useRealTimers();
    return locks.close();
  });

  test('waitTimeout', async () => {
    await locks.acquire('k');
    const waiting = locks.acquire('k', { waitTimeout: '1h' });
    jest.advanceTimersByTime(3_599_999);
    jest.advanceTimersByTime(1);
    await expect(waiting).rejects.toThrow(/timed out after 3600000 ms/);
  });

  test('maxHold', async () => {
    const lock = await locks.acquire('k', { maxHold: '1h' });
    jest.advanceTimersByTime(3_599_999);
    expect(lock.held).toBe(true);
    jest.advanceTimersByTime(1);
    expect(lock.signal.reason).toMatchObject({ reason: 'maxHold' });
  });

  test('minHold', async () => {
    await locks.run('k', () => undefined, { minHold: '1h' });
    expect(await locks.tryAcquire('k')).toBeNull();
    jest.advanceTimersByTime(3_600_000);
    await locks.run('k', () => undefined);
  });

  test('waitTimeout ends in real time if the test does not advance its own', async () => {
    await locks.acquire('k');
    await expect(locks.acquire('k', { waitTimeout: 20 })).rejects.toThrow(LockTimeoutError);
  });
});

describe('a tool that wraps functions of Node to trace calls is not taken for fake timers', () => {
  const { setTimeout } = globalThis;
  const { nextTick } = process;
  afterEach(() => {
    globalThis.setTimeout = setTimeout;
    process.nextTick = nextTick;
  });

  test('timers of the tool do not keep the process alive', () => {
    const made: NodeJS.Timeout[] = [];
    const traced = (callback: () => void, ms: number): NodeJS.Timeout => {
      made.push(setTimeout(callback, ms));
      return made[0]!;
    };
    globalThis.setTimeout = traced as typeof setTimeout;
    const timer = callerClock.setTimeout(() => undefined, 60_000);
    timer.unref?.();
    expect(made.map((each) => each.hasRef())).toEqual([false]);
    callerClock.clearTimeout(timer);
  });

  test('errors of Redis mention fake timers only if timers are faked', () => {
    process.nextTick = (...args: Parameters<typeof nextTick>) => nextTick(...args);
    expect(unavailable('Redis did not answer').message).toBe('Redis did not answer.');
    for (const install of [modern, legacy]) {
      process.nextTick = nextTick;
      install();
      expect(unavailable('Redis did not answer').message).toContain('call jest.useFakeTimers(');
      jest.useRealTimers();
    }
  });
});

test('nestlock can be loaded while timers are faked', async () => {
  modern();
  jest.resetModules();
  const { nextTick, systemClock } = jest.requireActual<typeof clock>('../../lib/core/runtime/clock');
  const before = systemClock.now();
  jest.advanceTimersByTime(TEN_YEARS);
  expect(systemClock.now() - before).toBeLessThan(TEN_YEARS / 2);
  await new Promise<void>((resolve) => systemClock.setTimeout(resolve, 1));
  await new Promise<void>((resolve) => nextTick(resolve));
});
