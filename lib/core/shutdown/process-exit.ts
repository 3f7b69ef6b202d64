import { Alarm } from '../runtime/alarm';
import { MAX_TIMER_MS, systemClock } from '../runtime/clock';
import type { Hold } from '../holding/hold';
import type { IndexedSet } from '../runtime/indexed-set';

/** The held locks of each service. The references are weak, because some services are never closed. */
const services = new Set<WeakRef<IndexedSet<Hold>>>();

/**
 * A timer that only keeps the process alive.
 * Set when the event loop is otherwise empty while work still runs under a lock.
 */
const alarm = new Alarm(systemClock);

/**
 * Keeps the process alive while work runs under one of these locks, even if that work only waits for `lock.signal` to
 * abort. Otherwise the process would exit, and the lock would block other processes until its ttl passes.
 */
export function stayAliveFor(holds: IndexedSet<Hold>): void {
  if (services.size === 0) process.on('beforeExit', check);
  services.add(new WeakRef(holds));
}

/** Keeps the process alive until `work` settles, so that the code that awaits it still runs. */
export async function stayAliveUntil(work: Promise<void>): Promise<void> {
  const until = new Alarm(systemClock);
  until.set(MAX_TIMER_MS, () => undefined);
  try {
    await work;
  } finally {
    until.stop();
  }
}

/** Lets the process exit if no more work runs under a lock. Call it whenever `Hold.isSettled` may have become true. */
export function onWorkEnded(): void {
  if (alarm.isSet) check();
}

function check(): void {
  if (isWorking()) alarm.set(MAX_TIMER_MS, check);
  else alarm.stop();
}

function isWorking(): boolean {
  return [...services].some((service) => {
    const holds = service.deref() ?? [];
    return [...holds].some((hold) => !hold.isSettled);
  });
}

/** The callbacks to run when the process exits normally. */
const exitCallbacks = new Set<() => void>();
let hasExitListeners = false;

/**
 * Runs the callback once, when the event loop is empty or `process.exit()` is called. After `process.exit()`, only data
 * that the callback sends synchronously is delivered. Returns a function that unregisters the callback.
 */
export function atExit(callback: () => void): () => void {
  if (!hasExitListeners) {
    process.on('beforeExit', () => {
      if (!isWorking()) runExitCallbacks();
    });
    process.on('exit', runExitCallbacks);
    hasExitListeners = true;
  }

  exitCallbacks.add(callback);
  return () => {
    exitCallbacks.delete(callback);
  };
}

function runExitCallbacks(): void {
  for (const callback of exitCallbacks) callback();
  exitCallbacks.clear();
}
