// The child process of worker.ts: a LockService that executes the test's commands.
import { subscribe } from 'node:diagnostics_channel';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import type { LockEvent } from '../../../lib/core/holding/events';
import type { Lock } from '../../../lib/core/lock';
import { LockService } from '../../../lib/core/lock-service';
import type { AcquireOptions, LockServiceOptions, RunOptions } from '../../../lib/core/options';
import { acquireInPhases } from '../faults/renewal-cycle';
import { type BackendChoice, makeBackend, transactionOf } from './backend-choice';
import { churnSockets } from './socket-churn';

/** A snapshot of a lock's state, as seen by its holder. */
export interface LockState {
  readonly held: boolean;
  readonly remaining: number;
  readonly error: string | undefined;
  readonly aborted: boolean;
}

/** When a lock was held, as seen by its holder. Timestamps are in ns, on the monotonic clock that all processes share. */
export interface Observation {
  /** When the lock was acquired. */
  readonly since: string;
  /** The last time that `lock.held` was true. Undefined if the lock was already lost when it was acquired. */
  readonly heldAt: string | undefined;
  /** The maximum of the current time plus `remainingTime()`, over all polls of the lock. */
  readonly promised: string;
  /** When the lock's signal was aborted. Undefined if the lock was released. */
  readonly abortedAt: string | undefined;
  readonly error: string | undefined;
}

/** One critical section of a load test. `from` and `to` are in ns, on the monotonic clock that all processes share. */
export interface HeldInterval {
  readonly key: string;
  readonly shared: boolean;
  readonly token: string;
  readonly from: string;
  readonly to: string;
}

export interface Job {
  readonly key: string;
  readonly sections: number;
  readonly options: AcquireOptions;
}

/** Continues an open critical section: sends the remaining statements, and settles with the outcome of `run`. */
type FinishSection = (statements: readonly string[]) => Promise<void>;

const [backend, options] = JSON.parse(process.argv[2]!) as [BackendChoice, LockServiceOptions];
const logged: string[] = [];
const locks = new LockService({ backend: makeBackend(backend), warn: (line) => void logged.push(line), ...options });
const held = new Map<string, Lock>();
const sections = new Map<string, FinishSection>();
const observations = new Map<string, Promise<Observation>>();
const acquisitions = new Map<string, Promise<Lock>>();
const contended = new Set<string>();
let stopCallers: (() => Promise<unknown>) | undefined;
subscribe('nestlock:contended', (event) => void contended.add((event as LockEvent).key));
/** Makes `close()` release the held locks, so that the worker can exit at once even if the test has not released them. */
const onShutdown = 'release';
const stamp = (): string => String(process.hrtime.bigint());

const commands = {
  async acquire(key: string, terms: AcquireOptions): Promise<string> {
    const acquiring = locks.acquire(key, { onShutdown, ...terms });
    acquisitions.set(key, acquiring);
    return keep(key, await acquiring);
  },
  /** Acquires the locks of `keysFor(key)`, so that they are at different points of their renewal cycles. Resolves with their tokens. */
  async acquireInPhases(key: string, cycle: number): Promise<string[]> {
    const acquired = await acquireInPhases(key, cycle, async (each) => {
      await commands.acquire(each, {});
      return held.get(each)!;
    });
    return acquired.map(({ fencingToken }) => String(fencingToken));
  },
  async tryAcquire(key: string): Promise<string | undefined> {
    const lock = await locks.tryAcquire(key, { onShutdown });
    return lock ? keep(key, lock) : undefined;
  },
  async release(key: string): Promise<void> {
    await held.get(key)!.release();
  },
  async detach(key: string): Promise<string> {
    return locks.detach(held.get(key)!);
  },
  async resume(key: string, ticket: string): Promise<string> {
    return keep(key, await locks.resume(ticket, { onShutdown }));
  },
  /** Resolves when a caller of this process has had to wait for the lock. Rejects if the key's last `acquire` ends without waiting. */
  async waiting(key: string): Promise<void> {
    const ended = acquisitions.get(key)?.then(() => Promise.reject(new Error(`Got ${key} without waiting`)));
    ended?.catch(() => undefined);
    while (!contended.has(`nestlock:${key}`)) await Promise.race([sleep(5), ...(ended ? [ended] : [])]);
  },
  /** Waits until the process has been suspended for more than `ms` milliseconds. Resolves with the lock's state right after that. */
  async stall(key: string, ms: number): Promise<LockState> {
    for (let last = performance.now(); ;) {
      await nextTurn();
      const now = performance.now();
      if (now - last > ms) return find(held.get(key)!);
      last = now;
    }
  },
  async find(key: string): Promise<LockState> {
    return find(held.get(key)!);
  },
  /** Blocks the event loop for `ms` milliseconds. Resolves with the lock's state right after that. */
  async block(key: string, ms: number): Promise<LockState> {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    return find(held.get(key)!);
  },
  /** Resolves when the lock is no longer held. Observation starts when the lock is acquired. */
  async observed(key: string): Promise<Observation> {
    return observations.get(key)!;
  },
  /** Acquires the lock repeatedly for `ms` milliseconds, and records errors. A critical section ends early if its lock is lost. */
  async acquireRepeatedly(
    key: string,
    ms: number,
  ): Promise<{ readonly intervals: HeldInterval[]; readonly errors: string[] }> {
    const intervals: HeldInterval[] = [];
    const errors: string[] = [];
    for (const end = performance.now() + ms; performance.now() < end;) {
      const lock = await locks.acquire(key).catch(({ name }: Error) => void errors.push(name));
      if (!lock) continue;
      const { since, heldAt } = await observe(lock, 5);
      if (heldAt) intervals.push({ key, shared: false, token: String(lock.fencingToken), from: since, to: heldAt });
      if (!lock.held) errors.push('LockLostError');
      await lock.release();
    }
    return { intervals, errors };
  },
  /** Runs all jobs concurrently. Each job runs its critical sections one after another. */
  async load(jobs: readonly Job[]): Promise<HeldInterval[]> {
    const intervals: HeldInterval[] = [];
    const work = async ({ key, sections, options: terms }: Job): Promise<void> => {
      for (let i = 0; i < sections; i++) {
        await locks.run(
          key,
          async (lock) => {
            const from = stamp();
            await nextTurn();
            lock.assertHeld();
            intervals.push({
              key,
              shared: terms.mode === 'shared',
              token: String(lock.fencingToken),
              from,
              to: stamp(),
            });
          },
          terms,
        );
      }
    };
    await Promise.all(jobs.map(work));
    return intervals;
  },
  /** Starts callers that keep locking the key for 10 ms each, until `stopCallers`. Resolves after the first critical section. */
  async startCallers(key: string, count: number, terms: RunOptions): Promise<void> {
    const section = (): Promise<void> => locks.run(key, () => sleep(10), terms);
    let isOver = false;
    await section();
    const callers = Array.from({ length: count }, async () => {
      while (!isOver) await section();
    });
    const ended = Promise.all(callers);
    ended.catch(() => undefined);
    stopCallers = () => ((isOver = true), ended);
  },
  /** Stops the callers of `startCallers`. Rejects if one of their calls has failed. */
  async stopCallers(): Promise<void> {
    await stopCallers?.();
  },
  /** Resolves with the warnings that the service has logged. */
  async logged(): Promise<string[]> {
    return logged;
  },
  /** Enters a critical section, and sends statements in the lock's transaction. The critical section stays open until `leave`. */
  enter(key: string, statements: readonly string[]): Promise<void> {
    return new Promise((resolve, reject) => {
      const ended = locks.run(key, async (lock) => {
        await send(lock, statements);
        const rest = await new Promise<readonly string[]>((proceed) => {
          sections.set(key, (more) => (proceed(more), ended));
          resolve();
        });
        await send(lock, rest);
      });
      ended.catch(reject);
    });
  },
  async leave(key: string, statements: readonly string[]): Promise<void> {
    await sections.get(key)!(statements);
  },
  /** Calls `once` with an empty callback. Resolves with whether this call ran the callback. */
  async once(key: string): Promise<boolean> {
    return (await locks.once(key, () => undefined, { remember: '1d' })).ran;
  },
  /** Exits without calling `close` and without replying. */
  async exit(): Promise<void> {
    process.exit();
  },
  churnSockets,
  /** Closes the service and the IPC channel. The process then exits by itself, unless a handle has leaked. */
  async close(): Promise<void> {
    await locks.close();
    process.off('disconnect', exitWithParent).disconnect!();
  },
};

export type Commands = typeof commands;

async function send(lock: Lock, statements: readonly string[]): Promise<void> {
  for (const sql of statements) await transactionOf(backend, lock).query(sql);
}

function keep(key: string, lock: Lock): string {
  held.set(key, lock);
  observations.set(key, observe(lock));
  return String(lock.fencingToken);
}

/** Polls a lock until it is no longer held, or until `ms` milliseconds have passed. */
async function observe(lock: Lock, ms = Infinity): Promise<Observation> {
  const since = stamp();
  const end = performance.now() + ms;
  let heldAt: string | undefined;
  let promised = 0n;
  let abortedAt: string | undefined;
  lock.signal.addEventListener('abort', () => (abortedAt = stamp()));
  for (;;) {
    // Read the time before the lock's state, so that a suspension between the reads cannot make the lock appear to be held for longer.
    const now = stamp();
    const remaining = BigInt(Math.floor(lock.remainingTime() * 1e6));
    if (!lock.held || performance.now() > end) break;
    heldAt = now;
    if (BigInt(now) + remaining > promised) promised = BigInt(now) + remaining;
    await sleep(1);
  }
  return { since, heldAt, promised: String(promised), abortedAt, error: find(lock).error };
}

function find(lock: Lock): LockState {
  const { held: isHeld, signal } = lock;
  let error: string | undefined;
  try {
    lock.assertHeld();
  } catch (thrown) {
    error = (thrown as Error).name;
  }
  return { held: isHeld, remaining: lock.remainingTime(), error, aborted: signal.aborted };
}

const exitWithParent = (): never => process.exit(1);
process.on('disconnect', exitWithParent);

for (const event of ['uncaughtException', 'unhandledRejection', 'warning']) {
  process.on(event, (error: Error) => process.connected && process.send!({ [event]: error.message ?? String(error) }));
}

process.on('message', ({ id, name, args }: { id: number; name: keyof Commands; args: unknown[] }) => {
  const command = commands[name] as (...args: unknown[]) => Promise<unknown>;
  command(...args).then(
    (value) => process.connected && process.send!({ id, value }),
    ({ name: kind, message }: Error) => process.connected && process.send!({ id, error: { kind, message } }),
  );
});

void locks.open().then(() => process.send!({ id: 0 }));
