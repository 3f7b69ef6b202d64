// Compatibility checks for calls that try to acquire a lock from inside the critical section of the same lock.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService, memoryBackend } from 'nestlock';
import { outcome, type Questions } from '../program';

const locks = new LockService({ backend: memoryBackend(), waitTimeout: '1m' });
const inner = (): string => 'inner';

export const questions: Questions = {
  run: () => outcome(() => locks.run('a', () => locks.run('a', inner))),
  'run, reentrant': () => locks.run('b', () => locks.run('b', inner, { reentrant: true })),
  'run, reentrant, in Promise.all': () =>
    locks.run('c', () => Promise.all([1, 2].map(() => locks.run('c', inner, { reentrant: true })))),
  'run with waitTimeout: 0': () => outcome(() => locks.run('d', () => locks.run('d', inner, { waitTimeout: 0 }))),
  acquire: () => outcome(() => locks.run('e', async () => (await locks.acquire('e')).release())),
  tryAcquire: () => outcome(() => locks.run('f', async () => (await locks.tryAcquire('f')) === null)),
  'exclusive in shared': () =>
    outcome(() => locks.run('g', () => locks.run('g', inner, { reentrant: true }), { mode: 'shared' })),
  'shared in shared': () =>
    outcome(() => locks.run('h', () => locks.run('h', inner, { mode: 'shared' }), { mode: 'shared' })),
  'one of several keys': () => outcome(() => locks.run(['j', 'k'], () => locks.run('k', inner))),
  'not awaited': async () => {
    let result: Promise<unknown> | undefined;
    await locks.run('i', async () => {
      result = outcome(() => locks.run('i', inner));
      await sleep(20);
    });
    return result;
  },
  'current() of a handle': async () => {
    const lock = await locks.acquire('l');
    const current = locks.current('l');
    await lock.release();
    return current === undefined;
  },
};
