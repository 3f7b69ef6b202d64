import { AsyncLocalStorage } from 'node:async_hooks';
import { execFileSync } from 'node:child_process';
import { tracingChannel } from 'node:diagnostics_channel';
import { join } from 'node:path';
import { LockTimeoutError, LockUnavailableError } from '../../lib/core/errors';
import type { LockTrace } from '../../lib/core/holding/events';
import { begin, track, withMemory, withScript } from './support';

const NAMES = ['acquire', 'hold'] as const;

/** Runs the test with a subscriber that records each tracing event (`acquire start`, `hold asyncEnd` …) and its context. */
async function traced(test: (seen: [string, LockTrace][]) => Promise<void>): Promise<void> {
  const seen: [string, LockTrace][] = [];
  const stops = NAMES.map((name) => {
    const channels = tracingChannel<LockTrace>(`nestlock:${name}`);
    const on = (event: string) => (context: unknown) => void seen.push([`${name} ${event}`, context as LockTrace]);
    const subscribers = {
      start: on('start'),
      end: () => undefined,
      asyncStart: () => undefined,
      asyncEnd: on('end'),
      error: on('error'),
    };
    channels.subscribe(subscribers);
    return () => channels.unsubscribe(subscribers);
  });
  try {
    await test(seen);
  } finally {
    for (const stop of stops) stop();
  }
}

test('a section is traced while it waits for each key, and while it holds them', () =>
  traced(async (seen) => {
    const { locks } = withMemory({ instance: 'ledger' });
    await locks.run(['b', 'a'], () => 'done', { label: 'report', mode: 'shared' });
    const origin = { name: 'report', mode: 'shared', backend: 'memory', instance: 'ledger' };
    expect(seen.map(([event, { keys }]) => [event, ...keys])).toEqual([
      ['acquire start', 'a'],
      ['acquire end', 'a'],
      ['acquire start', 'b'],
      ['acquire end', 'b'],
      ['hold start', 'a', 'b'],
      ['hold end', 'a', 'b'],
    ]);
    for (const [, context] of seen) expect(context).toMatchObject(origin);
    expect(seen.at(-1)![1].result).toBe('done');
  }));

test('each failed attempt to get a lock is traced with its error', () =>
  traced(async (seen) => {
    const { clock, backend, locks } = withScript();
    const errors = () => seen.filter(([event]) => event === 'acquire error').map(([, { error }]) => error);
    backend.onAcquire = (claim) => claim.refuse();
    await expect(locks.tryAcquire('k')).resolves.toBeNull();
    backend.onAcquire = (claim) => claim.contended();
    const late = track(locks.run('k', () => 1, { waitTimeout: 50 }));
    await clock.advance(50);
    expect(late.state).toBe('rejected');
    backend.onAcquire = (claim) => claim.fail(new LockUnavailableError('down'));
    await expect(locks.acquire('k')).rejects.toThrow(LockUnavailableError);
    expect(errors()).toEqual([
      expect.any(LockTimeoutError),
      expect.any(LockTimeoutError),
      expect.any(LockUnavailableError),
    ]);
    expect(seen.filter(([event]) => event === 'acquire end')).toHaveLength(3);
  }));

test('the error of a section is traced', () =>
  traced(async (seen) => {
    const { locks } = withMemory();
    const error = new Error('mine');
    await expect(locks.run('k', () => Promise.reject(error))).rejects.toBe(error);
    expect(seen.find(([event]) => event === 'hold error')![1].error).toBe(error);
  }));

// Needs a process of its own: `tracePromise` adds a second reaction to a promise of Jest's sandbox, which ends the async stack trace.
test('re-entry is detected in a traced section', () => {
  const args = ['--require', join(__dirname, '../../scripts/typescript.cjs'), join(__dirname, 'tracing.fixture.ts')];
  expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).toBe('LockReentryError\n');
});

test('calls in a section run in its trace context', async () => {
  const spans = new AsyncLocalStorage<string>();
  const channels = tracingChannel<LockTrace, string>('nestlock:hold');
  channels.start.bindStore(spans, ({ keys }) => `hold ${keys.join()}`);
  try {
    const { locks } = withMemory();
    await locks.run('k', async () => {
      await Promise.resolve();
      expect(spans.getStore()).toBe('hold k');
    });
    expect(spans.getStore()).toBeUndefined();
  } finally {
    channels.start.unbindStore(spans);
  }
});

test('a section that began before the subscription is not traced', async () => {
  const { clock, locks } = withMemory();
  const section = begin(locks, 'k');
  await clock.advance(0);
  await traced(async (seen) => {
    section.finish();
    await clock.advance(0);
    expect(section.state).toBe('fulfilled');
    expect(seen).toEqual([]);
  });
});
