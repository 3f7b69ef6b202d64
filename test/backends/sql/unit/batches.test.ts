import { inBatches } from '../../../../lib/backends/sql/database/batches';
import { FakeClock } from '../../../../lib/testing';

/** Scans a table in batches, and returns the batch sizes. Each row takes `ms`, and a batch times out after 1 s. */
async function walk(rows: number, ms: number, latency = (_batch: number) => 0): Promise<readonly number[]> {
  const clock = new FakeClock();
  const sizes: number[] = [];
  const use = async (from: string, size: number): Promise<{ next: string | undefined }> => {
    const duration = size * ms + latency(sizes.push(size));
    await clock.advance(Math.min(1_000, duration));
    if (duration > 1_000) throw new Error('no answer');
    const next = Number(from) + size;
    return { next: next < rows ? String(next) : undefined };
  };
  for await (const _ of inBatches({ clock, dialect: { diagnose: () => undefined } }, '0', use));
  return sizes;
}

test('the parts of a table get greater while the database is fast, but never so great as a big table', async () => {
  const sizes = await walk(2_000_000, 0.0001);
  expect(sizes[0]).toBe(100);
  expect(Math.max(...sizes)).toBe(50_000);
  expect(sizes.length).toBeLessThan(50);
});

test('the parts get smaller if the database is slow, also if it does not answer in time', async () => {
  expect(Math.max(...(await walk(500, 4)).slice(1))).toBe(26); // 100 ms more than one row takes
  expect((await walk(100, 20)).slice(0, 2)).toEqual([100, 1]);
});

test.each([45, 98, 160, 600])('a latency of %d ms does not keep the batches small', async (latency) => {
  expect((await walk(200_000, 0.001, () => latency)).length).toBeLessThan(15);
});

test('the batches grow again after the latency has risen', async () => {
  expect((await walk(2_000_000, 0.001, (batch) => (batch > 5 ? 160 : 0))).length).toBeLessThan(80);
});

test('a database that is too slow for a single row is not asked for ever', async () => {
  await expect(walk(100, 2_000)).rejects.toThrow('no answer');
});
