// The child process that member.ts starts. Its callers acquire locks and record what they observe in a history file.
import { openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock } from '../../../lib/core/lock';
import type { AcquireOptions, TryAcquireOptions } from '../../../lib/core/options';
import { type BackendChoice, makeBackend, transactionOf } from '../../support/processes/backend-choice';
import { brokenBackend } from './broken-backends';
import { type Entry, now, type Outcome } from './history';
import { loadLibrary } from './library';
import { type BrokenChoice, type Order, PERMITS, type Plan } from './plan';
import { Random } from './random';
import type { Access } from './registers';
import { onStall } from './stalls';

const plan = JSON.parse(process.argv[2]!) as Plan;
const { member, ttl, commandTimeout, hasHandles, table } = plan;
const { LockService, LockLostError, backends } = loadLibrary(plan.project);
const file = openSync(plan.history, 'a');
const backend = isBroken(plan.backend) ? brokenBackend(plan.backend) : makeBackend(plan.backend, backends);
const locks = new LockService({ backend, ttl, prefix: 'chaos:' });
const random = new Random(plan.seed);
const answers = new Map<number, (value: number | undefined) => void>();
let asked = 0;
let requests = 0;
let shouldStop = false;

/** The ways to request a lock. `run` is repeated to make it the most likely choice. */
const KINDS_OF_RUN = ['run', 'run', 'run', 'run', 'run', 'run', 'try', 'abort'] as const;
const KINDS = [...KINDS_OF_RUN, 'handle', 'several'] as const;

/** The percentage of critical sections that use the first key, to cause contention. */
const HOT_KEY_PERCENT = 40;

/** How often a holder checks that it still has its lock, in ms. */
const CHECK_INTERVAL = 20;

const LIBRARY = join(__dirname, '../../../lib');

/** An error of the critical section itself, for example a failed statement. */
class BodyError extends Error {
  override readonly name = 'BodyError';
}

/** Records an entry with one synchronous write, so that the entry survives if the process is killed right afterwards. */
function write(entry: Entry): void {
  writeSync(file, JSON.stringify(entry) + '\n');
}

function access(request: Access): Promise<number | undefined> {
  const nr = ++requests;
  return new Promise((resolve) => {
    answers.set(nr, resolve);
    process.send!({ nr, request });
  });
}

/** The work that a caller does while it holds the lock. */
class HeldInterval {
  constructor(
    private readonly id: string,
    private readonly lock: Lock,
    private readonly isShared: boolean,
    private readonly ms: number,
  ) {}

  /** Returns whether the lock is still held. If it is, records a `held` entry with the lock's deadline and fencing tokens. */
  checkHeld(): boolean {
    const at = now();
    const until = at + this.lock.remainingTime(); // `at` was read first, so `until` is never later than the real deadline
    if (!this.lock.held) return false;
    write({ what: 'held', id: this.id, at, until, tokens: tokensOf(this.lock) });
    return true;
  }

  async live(): Promise<void> {
    if (!this.checkHeld()) return this.leave();
    try {
      if (table !== undefined) await this.write(table);
      else if (this.isShared) await this.linger();
      else await this.count();
    } finally {
      this.leave();
    }
  }

  /** Records the end of the critical section. From now on, another caller may get the lock. */
  leave(): void {
    const isHeld = this.checkHeld();
    write({ what: 'over', id: this.id, at: now(), ...(!isHeld && { lost: reasonOf(this.lock) }) });
  }

  private async linger(): Promise<void> {
    for (const end = now() + this.ms; now() < end && this.checkHeld();) {
      const remaining = Math.max(0, end - now()); // Node.js warns of a negative delay
      await sleep(Math.min(CHECK_INTERVAL, remaining));
    }
  }

  /** Increments both registers. Writes to the fenced register even if the lock was lost after the read. */
  private async count(): Promise<void> {
    const key = this.lock.keys[0]!;
    const token = String(this.lock.fencingTokens.get(key));
    const fenced = await access({ register: 'fenced', key, token });
    const open = await access({ register: 'open', key, token });
    await this.linger();
    if (this.lock.held) {
      await sleep(1); // simulates the latency of a write
      await access({ register: 'open', key, token, value: open! + 1 });
    }
    if (fenced !== undefined) await access({ register: 'fenced', key, token, value: fenced + 1 });
  }

  /** Increments a table row in the lock's transaction. Does not check `held` before writing, because the transaction protects the write. */
  private async write(name: string): Promise<void> {
    const key = `'${this.lock.keys[0]!}'`;
    try {
      const transaction = transactionOf(plan.backend as BackendChoice, this.lock, backends);
      const value = valueIn(await transaction.query(`SELECT value FROM ${name} WHERE id = ${key}`));
      await this.linger();
      await transaction.query(`UPDATE ${name} SET value = ${value + 1} WHERE id = ${key}`);
      await transaction.query(`INSERT INTO ${name}_log VALUES ('${this.id}', ${key}, ${value})`);
    } catch (cause) {
      throw new BodyError(String(cause), { cause });
    }
  }
}

/** Runs one critical section after another, until the member is told to end. */
async function call(): Promise<void> {
  while (!shouldStop) {
    await section();
    await sleep(random.between(0, 60));
  }
}

async function section(): Promise<void> {
  const id = `${member}.${++asked}`;
  const isShared = plan.sharedKeys.length > 0 && random.chance(30);
  const shared = isShared && random.chance(70);
  const key =
    !isShared && random.chance(HOT_KEY_PERCENT) ? plan.keys[0]! : random.pick(isShared ? plan.sharedKeys : plan.keys);
  const kind = random.pick(hasHandles ? KINDS : KINDS_OF_RUN);
  const keys = kind === 'several' && !isShared ? [...new Set([key, random.pick(plan.keys)])].sort() : [key];
  const waitTimeout = kind === 'try' ? 0 : random.pick([2_000, 5_000, 10_000]);
  const maxWait = kind === 'abort' ? random.between(1, 500) : waitTimeout;
  const signal = kind === 'abort' ? AbortSignal.timeout(maxWait) : undefined;
  const ms = random.pick([0, 0, 0, 2, 2, 5, 10, 50, 100, random.chance(10) ? ttl * 1.5 : 20]);
  const maxHold = ms > ttl && hasHandles && random.chance(50) ? ttl : undefined;
  const permits = key === plan.sharedKeys[0] ? PERMITS : undefined;
  const usual: TryAcquireOptions = {
    ...(shared && (permits ? { permits } : { mode: 'shared' })),
    ...(maxHold && { maxHold }),
  };
  const options: AcquireOptions = { ...usual, waitTimeout, ...(signal && { signal }) };
  const at = now();
  const waits = kind !== 'try' && kind !== 'abort';
  const deadline = at + maxWait + commandTimeout * keys.length;
  write({ what: 'asked', id, member, at, keys, shared, permits, maxHold, waits, deadline });
  const work = (lock: Lock): Promise<void> => new HeldInterval(id, lock, shared, ms).live();
  try {
    if (kind === 'try' && hasHandles) await handle(await locks.tryAcquire(keys, usual), work);
    else if (kind === 'handle') await handle(await maybeHandedOver(await locks.acquire(keys, options), maxHold), work);
    else await locks.run(keys, work, options);
    write({ what: 'answered', id, at: now(), outcome: 'done' });
  } catch (thrown) {
    const { name, message, outcome } = thrown as Error & { outcome?: string };
    const error = name === 'TimeoutError' ? 'AbortError' : name; // AbortSignal.timeout() aborts with a TimeoutError
    write({ what: 'answered', id, at: now(), outcome: outcomeOf(outcome), error, message });
  }
}

/** Detaches half of the eligible locks, and resumes them in this process. */
async function maybeHandedOver(lock: Lock, maxHold: number | undefined): Promise<Lock> {
  const isEligible = backend.resume !== undefined && lock.keys.every((key) => plan.keys.includes(key));
  return isEligible && random.chance(50) ? locks.resume(await locks.detach(lock), { maxHold }) : lock;
}

async function handle(lock: Lock | null, work: (lock: Lock) => Promise<void>): Promise<void> {
  if (!lock) return;
  try {
    await work(lock);
  } finally {
    await lock.release();
  }
}

function outcomeOf(outcome: string | undefined): Outcome {
  return outcome === 'unknown' ? 'unknown' : 'failed';
}

function tokensOf(lock: Lock): string[] {
  return lock.keys.flatMap((key) => {
    const token = lock.fencingTokens.get(key);
    return token === undefined ? [] : [String(token)];
  });
}

function reasonOf(lock: Lock): string {
  try {
    lock.assertHeld();
    return 'expired'; // unreachable
  } catch (error) {
    return error instanceof LockLostError ? error.reason : String(error);
  }
}

/** Extracts the value from a query result. pg returns `{ rows }`, and mysql2 returns `[rows, fields]`. */
function valueIn(answer: unknown): number {
  const rows = Array.isArray(answer) ? answer[0] : (answer as { rows: unknown }).rows;
  return Number((rows as { value: unknown }[])[0]!.value);
}

function isBroken(choice: Plan['backend']): choice is BrokenChoice {
  return choice[0] === 'releases-unchecked' || choice[0] === 'restarts-tokens';
}

const orders = {
  block({ ms }: { ms: number }): void {
    for (const end = now() + ms; now() < end;);
  },
  end(): void {
    shouldStop = true;
  },
};

process.on('message', (message: Order | { nr: number; value?: number }) => {
  if ('order' in message) return orders[message.order](message as { ms: number });
  const { nr, value } = message;
  answers.get(nr)?.(value);
  answers.delete(nr);
});

for (const event of ['uncaughtException', 'unhandledRejection'])
  process.on(event, (error: Error) => process.send!({ uncaught: `${event}: ${error?.stack ?? String(error)}` }));
process.on('warning', ({ name, stack = '' }) => {
  const isOfDriver = stack.includes('node_modules') && !stack.includes(LIBRARY);
  if (name !== 'NestlockWarning' && !isOfDriver) process.send!({ uncaught: stack });
});

/** Exits when the parent process has died. */
function exitWithParent(): void {
  process.exit(1);
}

process.on('disconnect', exitWithParent);
onStall((interval) => write({ what: 'stood', member, ...interval }));

/** Runs the callers. The process then exits on its own, unless a handle has leaked. */
async function main(): Promise<void> {
  await locks.open();
  process.send!({});
  await Promise.all(Array.from({ length: plan.callers }, call));
  await locks.close();
  process.off('disconnect', exitWithParent);
  process.disconnect!();
}

void main();
