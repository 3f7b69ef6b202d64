import { Alarm } from '../runtime/alarm';
import { MAX_TIMER_MS, systemClock } from '../runtime/clock';
import type { Hold } from '../holding/hold';
import type { IndexedSet } from '../runtime/indexed-set';

/** The locks of each service. Weak references, since some services are never closed. */
const services = new Set<WeakRef<IndexedSet<Hold>>>();

/** Keeps the process alive. Set when nothing else does, but work runs under a lock. */
const alarm = new Alarm(systemClock);

/**
 * Keeps the process alive while work runs under one of these locks, even if that work only waits for the signal of its lock.
 * Otherwise the process would exit, and the lock would block other processes until its ttl passes.
 */
export function stayAliveFor(holds: IndexedSet<Hold>): void {
  if (services.size === 0) process.on('beforeExit', check);
  services.add(new WeakRef(holds));
}

/** Keeps the process alive until `work` has ended: what its caller does next must not be lost. */
export async function stayAliveUntil(work: Promise<void>): Promise<void> {
  const until = new Alarm(systemClock);
  until.set(MAX_TIMER_MS, () => undefined);
  try {
    await work;
  } finally {
    until.stop();
  }
}

/** To be called whenever such work may have ended. */
export function onWorkEnded(): void {
  if (alarm.isSet) check();
}

function check(): void {
  if (isWorking()) alarm.set(MAX_TIMER_MS, check);
  else alarm.stop();
}

function isWorking(): boolean {
  return [...services].some((holds) => [...(holds.deref() ?? [])].some((hold) => !hold.isSettled));
}

/** What has to be done when the process ends in good order. */
const farewells = new Set<() => void>();
let hasExitListeners = false;

/**
 * Calls back once, when the process has nothing left to do or calls `process.exit()`. In the latter case, only what is sent at once
 * arrives. Returns a function that prevents it.
 */
export function atExit(farewell: () => void): () => void {
  if (!hasExitListeners) {
    process.on('beforeExit', () => isWorking() || sayFarewell());
    process.on('exit', sayFarewell);
    hasExitListeners = true;
  }
  farewells.add(farewell);
  return () => void farewells.delete(farewell);
}

function sayFarewell(): void {
  for (const farewell of farewells) farewell();
  farewells.clear();
}
