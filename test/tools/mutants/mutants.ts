import { advice } from './list/advice';
import { bursts } from './list/bursts';
import { core } from './list/core';
import { events } from './list/events';
import { fleets } from './list/fleets';
import { hungHolders } from './list/hung-holders';
import { jobs } from './list/jobs';
import { kit } from './list/kit';
import { latency } from './list/latency';
import { longInput } from './list/long-input';
import { mongodb } from './list/mongodb';
import { nest } from './list/nest';
import { sqliteAndCli } from './list/sqlite-and-cli';
import { openTransactions } from './list/open-transactions';
import { prisma8 } from './list/prisma8';
import { redis } from './list/redis';
import { redisRestarts } from './list/redis-restarts';
import { responses } from './list/responses';
import { routes } from './list/routes';
import { simulated } from './list/simulated';
import { sql } from './list/sql';
import { sqlIntegration } from './list/sql-integration';
import { transactions } from './list/transactions';
import { zookeeper } from './list/zookeeper';
import { zookeeperBacklog } from './list/zookeeper-backlog';
import type { Mutant } from './mutant';

export const MUTANTS: readonly Mutant[] = [
  ...core,
  ...nest,
  ...jobs,
  ...redis,
  ...redisRestarts,
  ...sql,
  ...sqlIntegration,
  ...transactions,
  ...mongodb,
  ...zookeeper,
  ...zookeeperBacklog,
  ...latency,
  ...fleets,
  ...bursts,
  ...sqliteAndCli,
  ...simulated,
  ...kit,
  ...longInput,
  ...advice,
  ...openTransactions,
  ...events,
  ...responses,
  ...routes,
  ...hungHolders,
  ...prisma8,
];

/**
 * Returns one of several equal parts of the mutants. Neighbours go to different parts, because they take a similar time.
 *
 * @param shard - the part, such as `2/8`
 * @throws Error if `shard` is invalid or has no mutant
 */
export function shardOf(mutants: readonly Mutant[], shard: string): readonly Mutant[] {
  const match = /^(\d+)\/(\d+)$/.exec(shard);
  const index = Number(match?.[1]);
  const count = Number(match?.[2]);
  if (!match || index < 1 || index > count) {
    throw new Error(
      `Expected --shard to be <index>/<count> with an index from 1 to <count>, such as 2/8, got "${shard}".`,
    );
  }
  if (index > mutants.length) throw new Error(`Expected --shard to select a mutant, got "${shard}".`);

  return mutants.filter((_, position) => position % count === index - 1);
}

/** Returns the source with the mutation applied. @throws Error unless `from` occurs exactly once */
export function mutated({ name, file, from, to }: Mutant, source: string): string {
  const parts = source.split(from);
  if (parts.length === 2) return parts.join(to);
  throw new Error(
    `Expected lib/${file} to have ${JSON.stringify(from)} once, found it ${parts.length - 1} times. Change "${name}" in test/tools/mutants/list.`,
  );
}
