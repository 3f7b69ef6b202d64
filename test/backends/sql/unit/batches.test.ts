import { inBatches } from '../../../../lib/backends/sql/database/batches';
import { FakeClock } from '../../../../lib/testing';

/** Scans a table in batches, and returns the batch sizes. Each row takes `ms`, and a batch times out after `limit` ms. */
async function walk(rows: number, ms: number, limit = 1_000): Promise<readonly number[]> {
  const clock = new FakeClock();
  const sizes: number[] = [];
  const use = async (from: string, size: number): Promise<{ next: string | undefined }> => {
    sizes.push(size);
    await clock.advance(Math.min(limit, size * ms));
    if (size * ms > limit) throw new Error('no answer');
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
  expect(Math.max(...(await walk(500, 4)).slice(1))).toBe(25);
  expect((await walk(100, 20)).slice(0, 2)).toEqual([100, 1]);
});

test('a database that is too slow for a single row is not asked for ever', async () => {
  await expect(walk(100, 2_000)).rejects.toThrow('no answer');
});
