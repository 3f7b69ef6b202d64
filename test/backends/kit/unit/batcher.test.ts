import { Batcher } from '../../../../lib/backends/kit/lease/batcher';
import { sleep } from '../../../../lib/core/runtime/clock';
import { FakeClock } from '../../../../lib/testing';

/** Creates a batcher whose statements take `duration` ms each, and take turns on a number of connections. Rows named "blocked …" never answer. */
function setUp({
  duration,
  connections = 3,
  commandTimeout = 2_000,
}: {
  duration: number;
  connections?: number;
  commandTimeout?: number;
}) {
  const clock = new FakeClock();
  const sent: string[] = [];
  const queues = Array.from({ length: connections }, () => Promise.resolve());
  const execute = (rows: string[]): Promise<void> => {
    sent.push(...rows);
    if (rows.some((row) => row.startsWith('blocked'))) return new Promise(() => undefined);

    const statement = queues.shift()!.then(() => sleep(clock, duration));
    queues.push(statement);
    return statement;
  };

  const batcher = new Batcher<{ row: string }, void>(
    { clock, commandTimeout },
    {
      one: ({ row }) => execute([row]),
      async all(requests) {
        await execute(requests.map(({ row }) => row));
        return new Map(requests.map(({ row }) => [row, undefined]));
      },
    },
  );
  return { clock, batcher, sent };
}

test('steady requests do not pile up in front of the connections of a distant database', async () => {
  const { clock, batcher } = setUp({ duration: 80 });
  const durations: number[] = [];
  for (let i = 0; i < 500; i++) {
    const sentAt = clock.now();
    void batcher.send({ row: `order:${i}` }).then(() => durations.push(clock.now() - sentAt));
    await clock.advance(10);
  }

  await clock.advance(60_000);
  expect(durations).toHaveLength(500);
  expect(Math.max(...durations)).toBeLessThan(250);
});

test('a lone request is sent at once', () => {
  const { batcher, sent } = setUp({ duration: 80 });
  void batcher.send({ row: 'lone' });
  expect(sent).toEqual(['lone']);
});

test.each([
  [60_000, 100],
  [200, 10],
])('with a commandTimeout of %d ms, stuck statements delay another row by %d ms', async (commandTimeout, delay) => {
  const { clock, batcher, sent } = setUp({ duration: 60_000, connections: 5, commandTimeout });
  for (const row of ['a', 'b', 'c']) void batcher.send({ row });
  await clock.advance(1);

  void batcher.send({ row: 'free' });
  await clock.advance(delay - 1);
  expect(sent).toEqual(['a', 'b', 'c']);
  await clock.advance(1);
  expect(sent).toContain('free');
});

test('blocked statements delay no further request, once a later statement has overtaken them', async () => {
  const { clock, batcher, sent } = setUp({ duration: 1 });
  for (const row of ['blocked 1', 'blocked 2', 'blocked 3']) void batcher.send({ row });
  await clock.advance(1);
  void batcher.send({ row: 'first' });
  await clock.advance(200);

  void batcher.send({ row: 'second' });
  expect(sent).toContain('second');
});
