import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../support/servers/until';
import type { Member } from './service';

/** A reader counts as starved if it is still waiting after the writers have run this many critical sections. */
const STARVATION_LIMIT = 200;
const ROUNDS = 5;

/**
 * Checks that a reader gets a lock that the writers request without a pause.
 *
 * @param starvedRounds - in how many of five rounds the writers may starve the reader
 */
export async function expectReaderIsServed(
  reader: Member,
  writers: readonly Member[],
  starvedRounds: number,
): Promise<void> {
  const key = randomUUID();
  let starved = 0;
  for (let round = 1; round <= ROUNDS; round++) {
    if (await isStarved(reader, writers, key)) starved++;
    if (starved > starvedRounds) throw new Error(`The writers starved the reader in ${starved} of ${round} rounds`);
  }
}

async function isStarved(reader: Member, writers: readonly Member[], key: string): Promise<boolean> {
  let sections = 0;
  let isDone = false;
  const section = (): Promise<void> => {
    sections++;
    // Makes the writers work long enough for a reader that missed a notification to poll again, which happens after 2 s.
    return sleep(20);
  };
  const write = async ({ locks }: Member): Promise<void> => {
    while (!isDone && sections < STARVATION_LIMIT) await locks.run(key, section);
  };

  const writing = Promise.all(writers.map(write));
  try {
    await until('writers at work', () => sections >= 5);
    return await reader.locks.run(key, () => sections >= STARVATION_LIMIT, { mode: 'shared' });
  } finally {
    isDone = true;
    await writing;
  }
}
