import { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import type { LockBackend } from '../../../lib/core/backend';
import type { BackendFaults, LockBackendCapability, LockBackendHarness } from '../../../lib/testing';
import { FakeClock, faultyBackend } from '../../../lib/testing';

export const ALL_CAPABILITIES: readonly LockBackendCapability[] = [
  'acquire',
  'shared',
  'permits',
  'fifo',
  'handoff',
  'leases',
  'fair',
  'reacquire',
];

/** Faults that simulate a store that never replies. */
export const DOWN: BackendFaults = {
  acquire: { lose: 'request' },
  renew: { lose: 'request' },
  release: { lose: 'request' },
  inspect: { lose: 'request' },
};

/** Returns faults that simulate a store whose grants and renewals arrive `ms` late. */
export const lateReplies = (ms: number): BackendFaults => ({ acquire: { delayReply: ms }, renew: { delayReply: ms } });

/** Wraps a working backend to create the backend under test. */
export type Change = (store: LockBackend, clock: FakeClock) => LockBackend;

/** Creates a harness for an in-memory store, on a fake clock that only moves when the test advances it. */
export function memoryHarness(change: Change = (store) => store): LockBackendHarness {
  const clock = new FakeClock();
  const store = memoryBackend({ clock });
  return harnessOf(clock, {
    backend: change(store, clock),
    faulty: (faults) => change(faultyBackend(store, faults), clock),
    unreachable: change(faultyBackend(memoryBackend({ clock }), DOWN), clock),
  });
}

/** Creates a harness whose simulated processes all use the same backend. */
export function harnessOf(
  clock: FakeClock,
  {
    backend,
    faulty = (faults) => faultyBackend(backend, faults),
    unreachable = faultyBackend(backend, DOWN),
  }: { backend: LockBackend; faulty?: (faults: BackendFaults) => LockBackend; unreachable?: LockBackend },
): LockBackendHarness {
  return {
    ttl: 1_000,
    advance: (ms) => clock.advance(ms),
    connect: async () => backend,
    async connectCuttable() {
      const faults: BackendFaults = {};
      return { backend: faulty(faults), cut: () => void Object.assign(faults, DOWN) };
    },
    connectSlow: async (ms) => faulty(lateReplies(ms)),
    unreachable: async () => unreachable,
    residue: async () => (clock.pending === 0 ? [] : [`${clock.pending} timers`]),
  };
}
