// Compatibility checks for a `LockService` that is being drained and closed, which `LockModule` does on shutdown.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService, memoryBackend, type Lock } from 'nestlock';
import { outcome, type Questions } from '../program';

/** Shuts down during a critical section. Returns whether the lock was held to the end, and whether another holder overlapped. */
async function excludes(begin: (locks: LockService, work: (lock: Lock) => Promise<unknown>) => Promise<unknown>) {
  const backend = memoryBackend();
  const leaving = new LockService({ backend, shutdownTimeout: '1m' });
  const other = new LockService({ backend, waitTimeout: '1m' });
  let isAtWork = false;
  const work = begin(leaving, async (lock) => {
    isAtWork = true;
    await sleep(300);
    isAtWork = false;
    return lock.held;
  });
  while (!isAtWork) await sleep(1);
  leaving.drain();
  const closed = leaving.close();
  const met = other.run('job', () => isAtWork);
  const answers = { 'held to the end': await outcome(() => work), 'two at once': await met };
  await closed;
  return answers;
}

/** Returns the outcome for a waiter whose service starts to shut down just before another process releases the lock. */
async function waiter() {
  const backend = memoryBackend();
  const [leaving, other] = [1, 2].map(() => new LockService({ backend })) as [LockService, LockService];
  const lock = await other.acquire('job');
  const waiting = outcome(() => leaving.run('job', () => 'ran'));
  await sleep(50);
  leaving.drain();
  await lock.release();
  return waiting;
}

export const questions: Questions = {
  'work in run()': () => excludes((locks, work) => locks.run('job', work)),
  'work under a handle of acquire()': () =>
    excludes(async (locks, work) => {
      await using lock = await locks.acquire('job');
      return await work(lock);
    }),
  'work under a handle of tryAcquire()': () =>
    excludes(async (locks, work) => {
      await using lock = (await locks.tryAcquire('job'))!;
      return await work(lock);
    }),
  'who waits': waiter,
  'a free lock after drain()': () => {
    const locks = new LockService({ backend: memoryBackend() });
    locks.drain();
    return outcome(() => locks.run('free', () => 'ran'));
  },
  'a free lock after close()': async () => {
    const locks = new LockService({ backend: memoryBackend() });
    await locks.close();
    return outcome(() => locks.run('free', () => 'ran'));
  },
};
