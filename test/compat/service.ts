import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { LockBackend, LockService, RunOptions } from 'nestlock';
import { until } from '../support/servers/until';
import { load } from './load';
import type { Version } from './versions';

/** A ttl that outlasts every test, so that a waiter that misses a release cannot get the lock through expiry instead. */
const TTL = '10m';

type Release = () => Promise<unknown>;

/** A `LockService` of one version. `closeAll()` closes it. */
export interface Member {
  readonly version: Version;
  readonly locks: LockService;
  /** Acquires a lock and returns a function that releases it. Resolves to `undefined` if `waitTimeout` expires first. */
  hold(key: string, options?: RunOptions): Promise<Release | undefined>;
}

const members: Member[] = [];

export async function join(version: Version, backend: LockBackend): Promise<Member> {
  const { LockService, LockTimeoutError } = await load(version, 'nestlock');
  const locks = new LockService({ backend, ttl: TTL, waitTimeout: '1m', shutdownTimeout: 1_000, warn: () => {} });
  await locks.open();
  const member: Member = {
    version,
    locks,
    hold: (key, options) =>
      new Promise((resolve, reject) => {
        const ended: Promise<unknown> = locks.run(
          key,
          () => new Promise<void>((release) => resolve(() => (release(), ended))),
          options,
        );
        ended.catch((error: unknown) => (error instanceof LockTimeoutError ? resolve(undefined) : reject(error)));
      }),
  };
  members.push(member);
  return member;
}

/** Lets each member try to acquire the lock, and returns how many hold it at once. Rejects if an attempt fails. */
export async function countHolders(
  all: readonly Member[],
  key: string,
  options: readonly RunOptions[] = [],
): Promise<number> {
  const releases: Release[] = [];
  for (const [i, member] of all.entries()) {
    const release = await member.hold(key, { waitTimeout: 0, ...options[i] });
    if (release) releases.push(release);
  }
  await Promise.all(releases.map((release) => release()));
  return releases.length;
}

/**
 * The time limit for a waiter to acquire a released lock, in ms. A waiter that is not notified of the release exceeds the limit in every
 * attempt, whereas a busy machine delays only some attempts.
 */
const MAX_HANDOVER_MS = 1_000;
const ATTEMPTS = 3;

/** Checks that `waiter` waits while `holder` has the lock, and acquires it soon after the release. */
export async function expectHandover(holder: Member, waiter: Member, ...options: readonly RunOptions[]): Promise<void> {
  const times: number[] = [];
  while (times.length < ATTEMPTS) {
    const ms = await passOnce([holder, waiter], `passed on ${times.length}`, options);
    if (ms < MAX_HANDOVER_MS) return;
    times.push(Math.round(ms));
  }
  const names = [holder, waiter].map(({ version }) => version.name);
  throw new Error(`A lock that ${names[0]} released was got by ${names[1]} only after ${times.join(', ')} ms`);
}

async function passOnce([holder, waiter]: readonly [Member, Member], key: string, options: readonly RunOptions[]) {
  const release = await holder.hold(key, options[0]);
  let isWaiting = false;
  const listener = (): void => void (isWaiting = true);
  subscribe('nestlock:contended', listener);
  let next: Release | undefined;
  const waiting = waiter.hold(key, options[1]).then((got) => (next = got));
  await until('a word on the lock', () => isWaiting || next).finally(() => unsubscribe('nestlock:contended', listener));
  if (next) throw new Error(`${waiter.version.name} has a lock that ${holder.version.name} has as well`);
  const since = performance.now();
  await release!();
  const got = await waiting;
  const ms = performance.now() - since;
  if (!got) throw new Error(`${waiter.version.name} never got a lock that ${holder.version.name} had released`);

  await got();
  return ms;
}

export async function closeAll(): Promise<void> {
  await Promise.all(members.splice(0).map(({ locks }) => locks.close()));
}
