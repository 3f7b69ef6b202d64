import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import { Confirmations } from '../../../../lib/backends/redis/failover/replicas';

/** Creates a stub client whose `WAIT` reports `confirmed` replicas. */
const clientWith = (confirmed: number): OwnRedisClient =>
  ({ pipeline: () => ({ exec: () => Promise.resolve([[null, confirmed]]) }) }) as never;

describe('heartbeats that half of the replicas know', () => {
  const replicas = new Confirmations(clientWith(0));
  const play = (sentAt: number, written: number, ...applied: number[]): number | undefined =>
    replicas.onHeartbeat({ sentAt, time: 0 }, String(written), applied.map(String))?.sentAt;

  it.each<[string, heartbeats: number[][], confirmed: (number | undefined)[]]>([
    [
      'one of two is enough',
      [
        [1, 100, 90, 80],
        [2, 200, 180, 80],
        [3, 300, 180, 80],
      ],
      [undefined, 1, undefined],
    ],
    [
      'one of three is not',
      [
        [1, 100, 90, 80, 70],
        [2, 200, 180, 80, 70],
        [3, 300, 280, 170, 70],
      ],
      [undefined, undefined, 1],
    ],
    [
      'a replica that knows only what came before does not count',
      [
        [1, 100, 100],
        [2, 200, 100],
        [3, 300, 101],
      ],
      [undefined, undefined, 1],
    ],
    [
      'the last one counts, though others came late',
      [
        [1, 100, 0],
        [2, 200, 0],
        [3, 300, 0],
        [4, 400, 250],
      ],
      [undefined, undefined, undefined, 2],
    ],
    [
      'without replicas, none is',
      [
        [1, 100],
        [2, 200],
      ],
      [undefined, undefined],
    ],
  ])('%s', (_, heartbeats, confirmed) => {
    replicas.reset();
    expect(heartbeats.map(([sentAt, written, ...applied]) => play(sentAt!, written!, ...applied))).toEqual(confirmed);
  });
});

it.each([
  [0, [], false],
  [1, ['5'], true],
  [1, ['5', '5'], true],
  [1, ['5', '5', '5'], false],
  [2, ['5', '5', '5'], true],
])('if %i answer of the replicas %j: %s', async (confirmed, applied, expected) => {
  expect(await new Confirmations(clientWith(confirmed)).ask(applied)).toBe(expected);
});
