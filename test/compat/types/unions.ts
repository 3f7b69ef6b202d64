// Exhaustive tables and switches over the unions that the package exports.
import type { LockErrorCode, LockLostReason, LockMode } from 'nestlock';

// @ts-expect-error meant: the reason 'stopped' is new, and an exhaustive table needs an entry for it.
export const texts: Record<LockLostReason, string> = {
  expired: 'too late',
  stolen: 'deleted',
  session: 'disconnected',
  maxHold: 'too long',
  shutdown: 'shut down',
  released: 'given back',
};

// @ts-expect-error meant: the reason 'stopped' is new, and an exhaustive switch needs a case for it.
export function textOf(reason: LockLostReason): string {
  // eslint-disable-next-line @typescript-eslint/switch-exhaustiveness-check
  switch (reason) {
    case 'expired':
    case 'stolen':
    case 'session':
    case 'maxHold':
    case 'shutdown':
    case 'released':
      return texts[reason];
  }
}

export const codes: Record<LockErrorCode, number> = {
  LOCK_TIMEOUT: 1,
  LOCK_UNAVAILABLE: 2,
  LOCK_LOST: 3,
  LOCK_CONFLICT: 4,
  LOCK_TRANSACTION: 5,
  LOCK_REENTRY: 6,
  LOCK_KEY: 7,
  LOCK_CONFIG: 8,
  LOCK_NOT_READY: 9,
};

export const modes: Record<LockMode, number> = { exclusive: 1, shared: 2 };
