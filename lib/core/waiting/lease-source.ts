import { Hold } from '../holding/hold';
import type { Lease } from '../holding/lease';
import type { Caller } from './caller';
import type { KeyQueue } from './key-queue';

/** Where a caller gets its lease: from the key's queue, or from a ticket. */
export interface LeaseSource {
  request(queue: KeyQueue, caller: Caller): Promise<Lease | null>;
  /** Disposes of a lease that the caller cannot use. */
  giveBack(queue: KeyQueue, lease: Lease): void;
  readonly Hold: typeof Hold;
}

export const QUEUE: LeaseSource = {
  request: (queue, caller) => (caller.options.waitTimeout === 0 ? queue.try(caller) : queue.wait(caller)),
  giveBack: (queue, lease) => queue.cancel(lease),
  Hold,
};
