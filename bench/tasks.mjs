// The tasks that a worker process can run. Times are in ms, on the clock that all processes share.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { now } from './clock.mjs';

const tick = async () => {};
const forever = () => new Promise(() => {});

/**
 * Acquires and releases uncontended locks, in one loop per key. Unless `newKeys` is false, each cycle adds a random suffix to its key.
 * `cpu` is the CPU time of this process per cycle, in µs.
 */
export async function cycle(lock, { keys, until, newKeys = true }) {
  const started = now();
  const before = process.cpuUsage();
  let cycles = 0;
  const loop = async (key) => {
    for (; now() < until; cycles++) await lock.run(newKeys ? `${key}:${randomUUID()}` : key, tick);
  };
  await Promise.all(keys.map(loop));
  return { cycles, rate: (cycles / (now() - started)) * 1e3, cpu: cpuSince(before) / cycles };
}

/**
 * Lets `waiters` callers compete for one lock: once each, or in a loop if `until` is set. Callers that still wait at `giveUpAt`
 * are abandoned, and the process must not be reused after that.
 */
export async function contend(lock, { key, waiters, sectionMs, increments, until = 0, giveUpAt }) {
  const sections = [];
  const failures = [];
  const waiting = new Map();
  const served = new Set();

  const ask = async (waiter) => {
    const asked = now();
    waiting.set(waiter, asked);
    await lock.run(key, async (handle) => {
      const entered = now();
      waiting.delete(waiter);
      if (entered < until) served.add(waiter);
      await (increments ? lock.increment(handle) : sectionMs > 0 ? sleep(sectionMs) : tick());
      sections.push({ entered, left: now(), waited: entered - asked });
    });
  };
  const loop = async (waiter) => {
    try {
      do await ask(waiter);
      while (now() < until);
    } catch (error) {
      // A caller that is no longer in `waiting` failed after it had acquired the lock. Its wait is recorded as 0.
      const waited = waiting.has(waiter) ? now() - waiting.get(waiter) : 0;
      waiting.delete(waiter);
      failures.push({ error: String(error), waited });
    }
  };

  const started = now();
  const before = process.cpuUsage();
  const all = Promise.all(Array.from({ length: waiters }, (_, waiter) => loop(waiter)));
  await Promise.race([all, sleep(giveUpAt - started, undefined, { ref: false })]);
  const unserved = [...waiting.values()].map((asked) => now() - asked);
  return { started, sections, unserved, failures, starved: waiters - served.size, cpu: cpuSince(before) };
}

/** Lets each instance of a fleet acquire the lock once, which opens its first connection. Then two instances compete for `ms`. */
export async function warmUpFleet(instances, { key, ms }) {
  for (const lock of instances) await lock.run(key, tick);

  const until = now() + ms;
  await contendAsFleet(instances.slice(0, 2), { key, waiters: 1, sectionMs: 0, until, giveUpAt: until + 60_000 });
}

/** Runs `contend` on all instances of a fleet at the same time. */
export async function contendAsFleet(instances, params) {
  const results = await Promise.all(instances.map((lock) => contend(lock, params)));
  return { results };
}

const held = [];

/** Acquires locks and never releases them. */
export async function hold(lock, { keys }) {
  const take = (key) =>
    new Promise((taken, failed) => {
      const section = (handle) => (held.push(handle), taken(), forever());
      lock.run(key, section).catch(failed);
    });
  for (let i = 0; i < keys.length; i += 100) await Promise.all(keys.slice(i, i + 100).map(take));
}

let failedWaiters = 0;

/** Starts callers that wait for a lock that is never released. */
export function wait(lock, { key, waiters }) {
  for (let i = 0; i < waiters; i++) lock.run(key, forever).catch(() => failedWaiters++);
}

/** Sleeps for `ms`, so that the worker can count the commands that are sent in the background. */
export async function idle(_lock, { ms }) {
  await sleep(ms);
  return { failedWaiters, lost: held.filter((handle) => handle?.held === false).length };
}

/** Runs `bursts` batches of `calls` concurrent lock calls on one key. The returned `cpu` is the total CPU time, in µs. */
export async function burst(lock, { key, calls, bursts, sectionMs, options }) {
  const section = sectionMs > 0 ? () => sleep(sectionMs) : tick;
  const before = process.cpuUsage();
  for (let i = 0; i < bursts; i++)
    await Promise.all(Array.from({ length: calls }, () => lock.run(key, section, options)));
  return { cpu: cpuSince(before) };
}

/** Processes items sequentially with `once`, and counts how many run between two turns of the event loop. */
export async function onceBatch(lock, { items }) {
  let inTurn = 0;
  let mostPerTurn = 0;
  let immediate;
  const turn = () => {
    inTurn = 0;
    immediate = setImmediate(turn);
  };
  const item = () => (mostPerTurn = Math.max(mostPerTurn, ++inTurn));
  const started = now();
  turn();
  for (let i = 0; i < items; i++) await lock.once(`bench:item:${i}`, item, { remember: '1h' });
  clearImmediate(immediate);
  return { mostPerTurn, rate: (items / (now() - started)) * 1e3 };
}

/**
 * Starts `calls` calls of `method` on new keys at once, while another lock is held. Memory is the resident set, in MB.
 *
 * @param heldTtl - the ttl of the other lock
 */
export async function burstOfKeys(lock, { method, calls, heldTtl }) {
  // An overloaded store causes a warning for each of thousands of releases.
  const { Logger } = await import('@nestjs/common');
  Logger.overrideLogger(['error']);

  const prefix = `bench:burst:${randomUUID()}`;
  // The contenders wait without a limit elsewhere. A burst uses the default, which also limits the wait in ZooKeeper's backlog.
  const waitTimeout = '10s';
  const options = method === 'once' ? { waitTimeout, remember: '1h' } : { waitTimeout };
  const call = (_, i) => lock[method](`${prefix}:${i}`, tick, options);
  const other = await lock.acquire(prefix, { ttl: heldTtl });
  const memoryBefore = process.memoryUsage.rss() / 2 ** 20;

  const started = now();
  const outcomes = await Promise.allSettled(Array.from({ length: calls }, call));
  const ms = now() - started;

  const errors = outcomes.flatMap(({ reason }) => reason ?? []);
  const lostByCalls = errors.filter(({ name }) => name === 'LockLostError').length;
  const lost = lostByCalls + (other.held ? 0 : 1);
  const memory = process.resourceUsage().maxRSS / 2 ** 10;
  await other.release().catch(() => undefined);
  return { ms, failed: errors.length, lost, memory, memoryBefore };
}

function cpuSince(before) {
  const { user, system } = process.cpuUsage(before);
  return user + system;
}
