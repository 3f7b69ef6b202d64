import { until } from '../../support/servers/until';
import type { Disturbance } from './history';
import type { Place } from './deployment';

/** What is left of the locks, after so many ms at most. */
export async function leftoversOf({ leftovers }: Place, patience: number): Promise<string[]> {
  let left: readonly string[] = [];
  const isEmpty = async (): Promise<boolean> => (left = await leftovers()).length === 0;
  await until('nothing that is left', isEmpty, patience).catch(() => undefined);
  return left.map((each) => `left behind: ${each}`);
}

/** How often each fault happened. */
export function counted(disturbances: readonly Disturbance[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const { kind } of disturbances) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}
