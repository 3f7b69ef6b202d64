// Keys that fill a session's budget with few locks.
import type { Lock } from '../../../lib/core/lock';
import type { LockService } from '../../../lib/core/lock-service';

/** The bytes of such a key's node, with the default root and prefix. */
export const NODE_SIZE = 3_074;
/** How many of these nodes fit into a session. */
export const ROOM = Math.floor(1_400_000 / NODE_SIZE);
export const SESSION_FULL = 'The ZooKeeper session of this process is full';

/** Returns a key of 1,000 characters and 2,992 bytes. */
export const longKey = (i: number): string => String(i).padStart(4, '0').padEnd(1_000, '文');

export const longKeys = (count: number, first = 0): string[] =>
  Array.from({ length: count }, (_, i) => longKey(first + i));

/** Requests more locks than fit into a session, and returns those that were granted. */
export async function fill(locks: LockService, first = 0): Promise<Lock[]> {
  const acquiring = longKeys(ROOM + 10, first).map((key) => locks.acquire(key, { onShutdown: 'release' }));
  const granted = await Promise.all(acquiring.map((lock) => lock.catch(expectSessionFull)));
  return granted.filter((lock) => lock !== undefined);
}

export function expectSessionFull(error: Error): undefined {
  expect(error).toMatchObject({ name: 'LockUnavailableError', message: expect.stringContaining(SESSION_FULL) });
}
