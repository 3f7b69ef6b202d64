import type { Hold } from './hold';
import { type Detached, ticketFor } from '../input/ticket';

/** Leaves the locks in the store for `ttl` ms, all or none. Resolves with the text that resumes them. @throws as `Hold.extend` */
export async function detach(holds: readonly Hold[], ttl: number): Promise<string> {
  const detached: Detached[] = [];
  try {
    for (const hold of holds) detached.push(await hold.extend(ttl));
    for (const hold of holds) if (hold.hasEnded) throw hold.lostError();
  } catch (error) {
    for (const hold of holds) hold.stay();
    throw error;
  }
  for (const hold of holds) hold.handOver();
  return ticketFor(detached);
}
