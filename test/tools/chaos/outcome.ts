import { until } from '../../support/servers/until';
import type { Disturbance } from './history';
import type { Deployment } from './deployment';

/** Waits up to `timeout` ms for the store to be empty, and returns a violation for each remaining item. */
export async function leftoversOf({ leftovers }: Deployment, timeout: number): Promise<string[]> {
  let left: readonly string[] = [];
  const isEmpty = async (): Promise<boolean> => (left = await leftovers()).length === 0;
  await until('nothing that is left', isEmpty, timeout).catch(() => undefined);
  return left.map((each) => `left behind: ${each}`);
}

/** Counts the faults by kind. */
export function counted(disturbances: readonly Disturbance[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { kind } of disturbances) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}
