import type { Overlap } from './exclusion';
import type { Disturbance, Section } from './history';
import { overlaps } from './intervals';
import { STALL } from './stalls';

/** How long a member may need to reconnect after its own fault, in ms. */
const RECONNECTION = 2_000;

export interface RunHistory {
  readonly sections: readonly Section[];
  readonly disturbances: readonly Disturbance[];
  /** The server faults that have lost the locks. */
  readonly dataLosses: readonly Disturbance[];
  /** How long a lease from before a loss can still be handed to the callers of its process, in ms. */
  readonly ttl: number;
}

/**
 * Returns whether the overlap follows a loss of data that the default options of Redis do not cover: the first holder could not restore
 * its lock in time, or the second holder's process had not known the old server.
 */
export function mayMissRestoring({ first, second }: Overlap, history: RunHistory): boolean {
  const { sections, disturbances, dataLosses, ttl } = history;
  const holder = first.section.asked.member;
  const successor = second.section.asked.member;
  const successorStartedAt = sections.find(({ asked }) => asked.member === successor)!.asked.at;
  const holderFaults = disturbances.filter(({ kind, member }) => (member ? member === holder : kind === STALL));

  const losses = dataLosses.filter(({ from, to }) => from < second.from && to + ttl > first.from);
  return losses.some((loss) => {
    if (successorStartedAt > loss.from) return true;

    const restoring = { from: loss.from - RECONNECTION, to: second.from };
    return holderFaults.some((fault) => overlaps(fault, restoring));
  });
}
