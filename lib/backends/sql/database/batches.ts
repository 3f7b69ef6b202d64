import type { Clock } from '../../../core/runtime/clock';
import type { Fault } from './failures';

/** A range of row names, including `from` and excluding `to`. */
export interface RowRange {
  readonly from: string;
  readonly to: string;
}

/** The size of the first batch, in rows. */
const FIRST_SIZE = 100;
/** The maximum number of rows that one statement reads or changes. */
const MAX_SIZE = 50_000;
/** How long the server should work on a batch, in ms. */
const TARGET_DURATION = 100;

/**
 * Iterates over rows in batches, ordered by name, because one statement would take too long on a large table.
 * Batches grow while the database is fast. A batch that times out is retried with fewer rows.
 *
 * @param use - processes `size` rows, and resolves with the name of the following row as `next`
 *   (`undefined` at the end)
 */
export async function* inBatches<T extends { readonly next: string | undefined }>(
  { clock, dialect }: { readonly clock: Clock; readonly dialect: { diagnose(error: unknown): Fault | undefined } },
  from: string,
  use: (from: string, size: number) => Promise<T>,
): AsyncGenerator<T> {
  let next: string | undefined = from;
  let latency: number | undefined; // the duration of a batch of one row, which is measured if a larger batch is slow

  for (let size = FIRST_SIZE; next !== undefined;) {
    const since = clock.now();
    let batch: T;
    try {
      batch = await use(next, size);
    } catch (error) {
      // An error without a `cause` counts as a client-side timeout.
      // The server's own timeout is diagnosed as 'cancelled'.
      const isTooSlow = !(error as Error).cause || dialect.diagnose(error) === 'cancelled';
      if (size === 1 || !isTooSlow) throw error;
      size = Math.ceil(size / FIRST_SIZE);
      continue;
    }

    const took = clock.now() - since;
    if (size === 1 || took < (latency ?? 0)) latency = took;
    const factor = Math.min(4, TARGET_DURATION / (took - (latency ?? 0)));
    const mustMeasureLatency = latency === undefined && factor < 4;
    const scaledSize = Math.max(1, Math.min(MAX_SIZE, Math.floor(size * factor)));
    size = mustMeasureLatency ? 1 : scaledSize;

    next = batch.next;
    yield batch;
  }
}
