import { type Grant, type LockBackend, provableUntil, type ReleaseAnswer } from '../../../lib/core/backend';
import { MAX_TIMER_MS } from '../../../lib/core/runtime/clock';
import { LockConfigError } from '../../../lib/core/errors';
import { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import type { BackendFaults, LockBackendCapability, LockBackendHarness } from '../../../lib/testing';
import { FakeClock, faultyBackend } from '../../../lib/testing';
import { deriveClaim } from '../../../lib/testing/derive-claim';
import { DOWN, ALL_CAPABILITIES, harnessOf, lateReplies, memoryHarness } from '../../backends/memory/harness';
import { wrap } from './wrap-backend';

/** A correct backend that lacks some capabilities. */
export interface LimitedBackend {
  readonly can: readonly LockBackendCapability[];
  harness(): LockBackendHarness;
}

const allBut = (...missing: readonly LockBackendCapability[]): readonly LockBackendCapability[] =>
  ALL_CAPABILITIES.filter((capability) => !missing.includes(capability));

export const LIMITED: Readonly<Record<string, LimitedBackend>> = {
  'supports exclusive claims only': {
    can: allBut('shared', 'permits'),
    harness: () => memoryHarness(exclusiveOnly),
  },
  'supports no permits': {
    can: allBut('permits'),
    harness: () =>
      memoryHarness(
        wrap(() => ({
          async acquire(claim, next) {
            if (claim.mode === 'shared' && claim.permits !== Infinity) throw new LockConfigError('no permits');
            return next(claim);
          },
        })),
      ),
  },
  'gives one token at a time': {
    can: allBut('handoff'),
    harness: () => memoryHarness(wrap(() => ({ acquire: (claim, next) => next(deriveClaim(claim, { fences: 1 })) }))),
  },
  'confirms a renewal only when it is asked again': {
    can: ALL_CAPABILITIES,
    harness: () =>
      memoryHarness(
        wrap(() => {
          const asked = new Set<Grant>();
          return {
            async renew(grants, next) {
              const again = grants.filter((grant) => asked.delete(grant));
              for (const grant of grants) if (!again.includes(grant)) asked.add(grant);
              const answers = [...(await next(again))];
              return grants.map((grant) => (asked.has(grant) ? undefined : answers.shift()));
            },
          };
        }),
      ),
  },
  'polls instead of queueing': {
    can: allBut('fifo', 'shared', 'permits'),
    harness: () => memoryHarness((store, clock) => exclusiveOnly(polling(store, clock), clock)),
  },
  'polls, and gives a holder that asks again the same grant': {
    can: allBut('fifo', 'fair', 'reacquire'),
    harness: () => memoryHarness((store, clock) => reusingGrants(polling(store, clock), clock)),
  },
  'has sessions instead of leases': { can: allBut('leases'), harness: sessionHarness },
  'detects conflicts instead of excluding': { can: [], harness: optimisticHarness },
};

const exclusiveOnly = wrap(() => ({
  async acquire(claim, next) {
    if (claim.mode === 'shared') throw new LockConfigError('exclusive claims only');
    return next(claim);
  },
}));

/** Simulates a store without a queue: waiters poll. */
const polling = wrap((_, clock) => ({
  async acquire(claim, next) {
    for (;;) {
      const grant = await next(deriveClaim(claim, { wait: false }));
      if (grant || !claim.wait) return grant;
      claim.contended();
      claim.signal.throwIfAborted();
      await new Promise<void>((resolve, reject) => {
        const onAbort = (): void => {
          clock.clearTimeout(timer);
          reject(claim.signal.reason);
        };
        const timer = clock.setTimeout(() => {
          claim.signal.removeEventListener('abort', onAbort);
          resolve();
        }, 30);
        claim.signal.addEventListener('abort', onAbort, { once: true });
      });
    }
  },
}));

/** Returns the same grant to the same holder, whatever the claim requests. */
const reusingGrants = wrap(() => {
  const grants = new Map<string, Grant | null>();
  return {
    async acquire(claim, next) {
      const grant = grants.get(claim.holder) ?? (await next(claim));
      grants.set(claim.holder, grant);
      return grant;
    },
  };
});

/** Creates a harness for a backend with sessions: locks and waiting claims have no ttl, and expire only with their session. */
function sessionHarness(): LockBackendHarness {
  const clock = new FakeClock();
  const store = memoryBackend({ clock });
  const plain = harnessOf(clock, { backend: store });
  const { ttl } = plain;
  const connect = (): { backend: LockBackend; end: () => void } => {
    const ended = new AbortController();
    const grants = new Set<Grant>();
    const session = wrap(() => ({
      acquire: (claim, next) =>
        next(deriveClaim(claim, { ttl: MAX_TIMER_MS, signal: AbortSignal.any([claim.signal, ended.signal]) })),
      grant: (inner) => (grants.add(inner), { validUntil: provableUntil(clock.now(), ttl) }),
      renew: async (all, next) => (await next(all)).map((answer) => answer && provableUntil(clock.now(), ttl)),
    }));
    const end = (): void => {
      ended.abort(new Error('the session has ended'));
      for (const grant of grants) void grant.release({ ok: true });
    };
    return { backend: session(store, clock), end };
  };
  return {
    ...plain,
    connect: async () => connect().backend,
    connectSlow: async (ms) => faultyBackend(connect().backend, lateReplies(ms)),
    async connectCuttable() {
      const faults: BackendFaults = {};
      const { backend, end } = connect();
      const cut = (): void => {
        Object.assign(faults, DOWN);
        clock.setTimeout(end, ttl);
      };
      return { backend: faultyBackend(backend, faults), cut };
    },
  };
}

function optimisticHarness(): LockBackendHarness {
  const clock = new FakeClock();
  const backend = optimistic(clock);
  return harnessOf(clock, { backend, unreachable: exclusiveOnly(faultyBackend(backend, DOWN), clock) });
}

/** Creates an optimistic backend with a version per key. A release reports a conflict if another holder committed first. */
function optimistic(clock: FakeClock): LockBackend {
  const versions = new Map<string, number>();
  return {
    name: 'optimistic',
    clock,
    attempts: 3,
    async acquire({ key, mode, ttl }) {
      if (mode === 'shared') throw new LockConfigError('exclusive claims only');
      const version = versions.get(key) ?? 0;
      let answer: ReleaseAnswer | undefined;
      const commit = (): ReleaseAnswer => {
        if ((versions.get(key) ?? 0) !== version) return 'conflict';
        versions.set(key, version + 1);
        return 'released';
      };
      return {
        fence: 0n,
        fences: 0,
        validUntil: provableUntil(clock.now(), ttl),
        release: async (outcome) => (answer ??= 'ok' in outcome ? commit() : 'released'),
      };
    },
    renew: async (grants) => grants.map(() => clock.now() + 1_000),
  };
}
