import { until } from '../../support/servers/until';
import { type Disturbance, now, type Section } from './history';
import type { Deployment } from './deployment';

/**
 * Waits up to `timeout` ms for the store to be empty, and returns a violation for each remaining item.
 *
 * @throws Error if the store cannot be read
 */
export async function leftoversOf({ leftovers }: Pick<Deployment, 'leftovers'>, timeout: number): Promise<string[]> {
  const deadline = now() + timeout;
  const left = await until('a list of the items in the store', async () => {
    const items = await leftovers();
    const isFinal = items.length === 0 || now() > deadline;
    return isFinal && items;
  });
  return left.map((each) => `left behind: ${each}`);
}

/** Returns a violation unless a critical section has succeeded, because a run without work tests no guarantee. */
export function missingWork(sections: readonly Section[]): string[] {
  const hasSucceeded = sections.some(({ held, answered }) => held.length > 0 && answered?.outcome === 'done');
  return hasSucceeded ? [] : ['No critical section has succeeded'];
}

/** Counts the faults by kind. */
export function counted(disturbances: readonly Disturbance[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { kind } of disturbances) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}
