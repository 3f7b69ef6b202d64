import { sqliteBackend } from '../../../lib/backends/sqlite';
import { checkExclusion } from '../../support/processes/check-exclusion';
import { until } from '../../support/servers/until';
import { whereMountsWork } from '../../support/servers/mount';
import { newFile, serviceOn, workerOn } from './support';

/** A command prefix that runs a process in its own PID namespace, as in a container. */
const IN_PID_NAMESPACE = ['unshare', '--pid', '--fork', '--kill-child', '--mount-proc'];

describe('a process that is killed', () => {
  it('leaves its lock to the next one in another process, long before the ttl ends', async () => {
    const file = newFile();
    const [holder, next] = await Promise.all([workerOn(file), workerOn(file)]);
    const token = await holder.ask('acquire', 'k', {});
    const waiting = next.ask('acquire', 'k', {});
    await next.ask('waiting', 'k');
    await holder.kill();
    expect(BigInt(await waiting)).toBeGreaterThan(BigInt(token));
  });

  it('leaves its lock even to a call that does not wait', async () => {
    const file = newFile();
    const [holder, locks] = [await workerOn(file), serviceOn(file)];
    await holder.ask('acquire', 'k', {});
    expect(await locks.tryAcquire('k')).toBeNull();
    await holder.kill();
    expect((await locks.tryAcquire('k'))!.held).toBe(true);
  });

  it('leaves its lock even if its parent does not ask how it has ended', async () => {
    const file = newFile();
    const negligent = ['/bin/bash', '-c', '"$0" "$@" & exec sleep infinity'];
    const [holder, locks] = [await workerOn(file, {}, negligent), serviceOn(file)];
    await holder.ask('acquire', 'k', {});
    const waiting = locks.acquire('k');
    void holder.ask('exit');
    expect((await waiting).held).toBe(true);
    await holder.kill();
  });

  it('keeps its lock for minHold', async () => {
    const MIN_HOLD = 4_000;
    const file = newFile();
    const [holder, locks] = [await workerOn(file), serviceOn(file)];
    const start = performance.now();
    await holder.ask('acquire', 'k', { minHold: MIN_HOLD });
    await holder.kill();
    await locks.acquire('k');
    expect(performance.now() - start).toBeGreaterThanOrEqual(MIN_HOLD);
  });

  it('leaves a ticket, with which another one resumes its lock', async () => {
    const file = newFile();
    const [first, second, locks] = [await workerOn(file), await workerOn(file), serviceOn(file)];
    const token = await first.ask('acquire', 'k', {});
    const ticket = await first.ask('detach', 'k');
    await first.kill();
    expect(await locks.tryAcquire('k')).toBeNull();
    const resumed = await second.ask('resume', 'k', ticket);
    expect(BigInt(resumed)).toBeGreaterThan(BigInt(token));
    expect(await locks.tryAcquire('k')).toBeNull();
    await second.kill(); // the lock also outlives the second process
    expect(await locks.tryAcquire('k')).toBeNull();
    const last = await locks.resume(ticket);
    expect(last.fencingToken).toBeGreaterThan(BigInt(resumed));
    await last.release();
    expect((await locks.tryAcquire('k'))!.held).toBe(true);
  });

  it('does not hold up those who wait behind it', async () => {
    // Enough waiters to exceed the wait timeout if the backend treated each killed waiter as unresponsive and waited 1 s for it.
    const WAITERS = 60;
    const file = newFile();
    const [holder, dying, behind] = [serviceOn(file), await workerOn(file), serviceOn(file)];
    const lock = await holder.acquire('k');
    for (let i = 0; i < WAITERS; i++) dying.ask('acquire', 'k', { mode: 'shared' }).catch(() => undefined);
    const queued = (count: number) => until('waiters', async () => (await holder.inspect('k')).waiters === count);
    await queued(WAITERS);
    const waiting = behind.acquire('k');
    await queued(WAITERS + 1);
    await dying.kill();
    await lock.release();
    expect((await waiting).held).toBe(true);
  });
});

it('a waiter that is stopped is passed by the next one, and gets the lock after it', async () => {
  const file = newFile();
  const [holder, stopped, behind] = [serviceOn(file), await workerOn(file), serviceOn(file)];
  const lock = await holder.acquire('k');
  const late = stopped.ask('acquire', 'k', {});
  await stopped.ask('waiting', 'k');
  const waiting = behind.acquire('k');
  await until('two waiters', async () => (await holder.inspect('k')).waiters === 2);
  stopped.signal('SIGSTOP');
  await lock.release();
  const next = await waiting;
  stopped.signal('SIGCONT');
  await until('its return', async () => (await holder.inspect('k')).waiters === 1);
  await next.release();
  expect(BigInt(await late)).toBeGreaterThan(next.fencingToken);
});

it('all who wait in a stopped process are passed together', async () => {
  const file = newFile();
  const [holder, stopped, behind] = [serviceOn(file), await workerOn(file), serviceOn(file)];
  const lock = await holder.acquire('k');
  const jobs = Array.from({ length: 20 }, () => ({ key: 'k', sections: 1, options: { mode: 'shared' as const } }));
  const late = stopped.ask('load', jobs);
  await until('the waiters', async () => (await holder.inspect('k')).waiters === jobs.length);
  stopped.signal('SIGSTOP');
  const next = behind.acquire('k', { waitTimeout: 15_000 }); // a delay of 1 s for each paused waiter would exceed this
  await lock.release();
  await (await next).release();
  stopped.signal('SIGCONT');
  expect(await late).toHaveLength(jobs.length);
});

it('a loop of locks lets timers run', async () => {
  const locks = serviceOn(newFile());
  let hasRun = false;
  setTimeout(() => (hasRun = true));
  for (let i = 0; i < 1_000 && !hasRun; i++) await locks.run('k', () => undefined);
  expect(hasRun).toBe(true);
});

it('a process that opens the file takes no lock away', async () => {
  const file = newFile();
  const busy = await Promise.all([workerOn(file), workerOn(file)]);
  const jobs = ['a', 'b', 'c'].map((key) => ({ key, sections: 500, options: {} }));
  let isOver = false;
  const loads = Promise.all(busy.map((worker) => worker.ask('load', jobs))).finally(() => (isOver = true));
  while (!isOver) {
    const backend = sqliteBackend(file);
    await backend.open!();
    await backend.close!();
    await new Promise(setImmediate); // lets the event loop deliver the workers' replies
  }
  const intervals = (await loads).flat(); // rejects if a worker has lost a lock
  for (const { key } of jobs) {
    checkExclusion(
      intervals.filter((interval) => interval.key === key),
      1,
    );
  }
});

it('a process that is stopped beyond its ttl knows that it has lost its lock before it does anything', async () => {
  const file = newFile();
  const [holder, locks] = [await workerOn(file, { ttl: '2s' }), serviceOn(file)];
  await holder.ask('acquire', 'k', {});
  const firstStep = holder.ask('stall', 'k', 1_000);
  await holder.ask('find', 'k'); // the reply proves that the worker has started `stall`
  holder.signal('SIGSTOP');
  const next = await locks.acquire('k');
  holder.signal('SIGCONT');
  expect(await firstStep).toMatchObject({ held: false, error: 'LockLostError' });
  await holder.ask('release', 'k'); // the worker no longer holds the lock
  expect(await locks.tryAcquire('k')).toBeNull();
  await next.release();
});

describe('processes in different containers, which do not see each other', () => {
  whereMountsWork(it)('respect the locks of each other, and get them when they are released', async () => {
    const file = newFile();
    const all = await Promise.all([
      workerOn(file),
      workerOn(file, {}, IN_PID_NAMESPACE),
      workerOn(file, {}, IN_PID_NAMESPACE),
    ]);
    let last = 0n;
    for (const holder of all) {
      const token = BigInt(await holder.ask('acquire', 'k', {}));
      expect(token).toBeGreaterThan(last);
      last = token;
      const others = all.filter((each) => each !== holder);
      for (const other of others) expect(await other.ask('tryAcquire', 'k')).toBeUndefined();
      const waiting = others[0]!.ask('acquire', 'k', {});
      await until('a waiter', async () => (await serviceOn(file).inspect('k')).waiters === 1);
      await holder.ask('release', 'k');
      last = BigInt(await waiting);
      await others[0]!.ask('release', 'k');
    }
  });

  whereMountsWork(it)('get the lock of one that was killed when its ttl ends', async () => {
    const TTL = 4_000;
    const file = newFile();
    const [holder, locks] = [await workerOn(file, { ttl: TTL }, IN_PID_NAMESPACE), serviceOn(file)];
    const start = performance.now();
    await holder.ask('acquire', 'k', {});
    await holder.kill();
    await locks.acquire('k');
    expect(performance.now() - start).toBeGreaterThanOrEqual(TTL);
  });
});

it('a process that has closed leaves its lock held for minHold', async () => {
  const MIN_HOLD = 4_000;
  const file = newFile();
  const [holder, locks] = [await workerOn(file), serviceOn(file)];
  const start = performance.now();
  await holder.ask('acquire', 'k', { minHold: MIN_HOLD });
  await holder.ask('release', 'k');
  await holder.close();
  await locks.acquire('k');
  expect(performance.now() - start).toBeGreaterThanOrEqual(MIN_HOLD);
});

it('a process that ends without close() has freed its locks', async () => {
  const file = newFile();
  const [holder, locks] = [await workerOn(file), serviceOn(file)];
  await holder.ask('acquire', 'k', {});
  const waiting = locks.acquire('k');
  expect(await holder.exit()).toBe(0);
  expect((await waiting).held).toBe(true);
});

it('work that one process has done is not repeated by others, even after all have closed', async () => {
  const file = newFile();
  const [first, second] = await Promise.all([workerOn(file), workerOn(file)]);
  expect(await first.ask('once', 'k')).toBe(true);
  expect(await second.ask('once', 'k')).toBe(false);
  await Promise.all([first.close(), second.close()]);
  const locks = serviceOn(file);
  const work = jest.fn();
  expect(await locks.once('k', work, { remember: '1d' })).toEqual({ ran: false });
  expect(work).not.toHaveBeenCalled();
  expect(await locks.forget('k')).toBe(true);
  expect(await locks.once('k', work, { remember: '1d' })).toMatchObject({ ran: true });
});

it('a process of another user, which must not be sent signals, keeps its lock', async () => {
  const file = newFile();
  const [holder, locks] = [await workerOn(file), serviceOn(file)];
  await holder.ask('acquire', 'k', {});
  const kill = jest.spyOn(process, 'kill').mockImplementation(() => {
    throw Object.assign(new Error('kill EPERM'), { code: 'EPERM' }); // simulated, because root never gets this error
  });
  try {
    expect(await locks.tryAcquire('k')).toBeNull();
    expect(kill).toHaveBeenCalled();
  } finally {
    kill.mockRestore();
  }
  await holder.ask('release', 'k');
});
