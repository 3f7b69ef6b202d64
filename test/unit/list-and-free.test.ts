import { LockConfigError, LockKeyError, LockShutdownError } from '../../lib/core/errors';
import type { LockService } from '../../lib/core/lock-service';
import { begin, TTL, withMemory, withScript } from './support';

async function keysOf(locks: LockService, startsWith?: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key } of locks.list({ startsWith })) keys.push(key);
  return keys;
}

test('list finds locks by the beginning of their keys, as callers write them, and only those of its prefix', async () => {
  const { backend, locks } = withMemory({ prefix: 'app:' });
  const { locks: other } = withMemory({ backend, prefix: 'other:' });
  await Promise.all(['order:1', 'order:2', 'stock'].map((key) => locks.acquire(key, { label: 'web-1' })));
  await other.acquire('order:3');
  await expect(keysOf(locks, 'order:')).resolves.toEqual(['order:1', 'order:2']);
  await expect(keysOf(locks)).resolves.toEqual(['order:1', 'order:2', 'stock']);
  for await (const { key, ...state } of locks.list()) expect(state).toEqual(await locks.inspect(key));
});

test('list takes a "*" literally', async () => {
  const { locks } = withMemory();
  await Promise.all(['shop:1', 'star*'].map((key) => locks.acquire(key)));
  await expect(keysOf(locks, 'star*')).resolves.toEqual(['star*']);
  await expect(keysOf(locks, 'shop:*')).resolves.toEqual([]);
});

test('free ends a lock: its holder is told, the next waiter wakes, and its token is greater', async () => {
  const { clock, locks } = withMemory();
  const holder = begin(locks, 'k');
  await clock.advance(0);
  const waiting = begin(locks, 'k', { waitTimeout: Infinity });
  await clock.advance(0);
  await expect(locks.free('k')).resolves.toBe(true);
  await clock.advance(TTL / 2);
  expect(holder.lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'stolen' });
  expect(waiting.isRunning).toBe(true);
  expect(waiting.lock.fencingToken).toBeGreaterThan(holder.lock.fencingToken);
  await expect(locks.free('another')).resolves.toBe(false);
});

test('both are refused for wrong arguments, without support of the backend, and after a shutdown', async () => {
  const { locks } = withMemory();
  await expect(locks.free('')).rejects.toThrow(LockKeyError);
  await expect(keysOf(locks, 7 as never)).rejects.toThrow('"startsWith"');
  const { locks: lesser } = withScript();
  await expect(lesser.free('k')).rejects.toThrow(LockConfigError);
  await expect(keysOf(lesser)).rejects.toThrow('list() is not supported by the backend "scripted"');
  await locks.close();
  await expect(locks.free('k')).rejects.toThrow(LockShutdownError);
  await expect(keysOf(locks)).rejects.toThrow(LockShutdownError);
});
