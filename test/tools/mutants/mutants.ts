import { core } from './list/core';
import { jobs } from './list/jobs';
import { latency } from './list/latency';
import { mongodb } from './list/mongodb';
import { nest } from './list/nest';
import { sqliteAndCli } from './list/sqlite-and-cli';
import { redis } from './list/redis';
import { simulated } from './list/simulated';
import { sql } from './list/sql';
import { zookeeper } from './list/zookeeper';
import type { Mutant } from './mutant';

export const MUTANTS: readonly Mutant[] = [
  ...core,
  ...nest,
  ...jobs,
  ...redis,
  ...sql,
  ...mongodb,
  ...zookeeper,
  ...latency,
  ...sqliteAndCli,
  ...simulated,
];

/** Returns the source with the mutation applied. @throws Error unless `from` occurs exactly once */
export function mutated({ name, file, from, to }: Mutant, source: string): string {
  const parts = source.split(from);
  if (parts.length === 2) return parts.join(to);
  throw new Error(
    `Expected lib/${file} to have ${JSON.stringify(from)} once, found it ${parts.length - 1} times. Change "${name}" in test/tools/mutants/list.`,
  );
}
