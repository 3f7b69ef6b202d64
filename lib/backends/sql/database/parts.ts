import type { Clock } from '../../../core/runtime/clock';
import type { Fault } from './failures';

/** The rows from one name to before another. */
export interface Part {
  readonly from: string;
  readonly to: string;
}

/** The size of the first part, in rows. */
const FIRST = 100;
/** The greatest size. Each statement reads or changes so many rows at most. */
const MOST = 50_000;
/** How long a part should take, in ms. */
const TARGET = 100;

/**
 * Goes through rows by their names: a big table would take too long at once. Parts get greater while the database is fast, and are repeated
 * with fewer rows if it is too slow.
 *
 * @param use - uses so many rows, and resolves with the name of the next one as `next`; `undefined` if there is none
 */
export async function* inParts<T extends { readonly next: string | undefined }>(
  { clock, dialect }: { readonly clock: Clock; readonly dialect: { diagnose(error: unknown): Fault | undefined } },
  from: string,
  use: (from: string, size: number) => Promise<T>,
): AsyncGenerator<T> {
  let next: string | undefined = from;
  for (let size = FIRST; next !== undefined;) {
    const since = clock.now();
    let part: T;
    try {
      part = await use(next, size);
    } catch (error) {
      const isTooSlow = !(error as Error).cause || dialect.diagnose(error) === 'cancelled'; // without a cause: no answer in time
      if (size === 1 || !isTooSlow) throw error;
      size = Math.ceil(size / FIRST);
      continue;
    }
    size = Math.ceil(Math.min(MOST, size * Math.min(4, TARGET / (clock.now() - since))));
    next = part.next;
    yield part;
  }
}
