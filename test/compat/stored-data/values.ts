// The values that the pinned data of all stores shares.

/** Timestamps in 2023 and 2096, in µs. They replace the times that the releases wrote, so that no data expires. */
export const PAST = 1_700_000_000_000_000;
export const FUTURE = 4_000_000_000_000_000;

/** A fencing token that is far ahead of the server's clock. */
export const TOKEN = 3_999_999_999_999_000;

export const HOLDER = '81c560cf-2574-42d3-a0d1-1cf278e7b742';
export const WAITER = '6365fad7-dab1-4864-bc2b-e589170bda8e';

/** A key that is too long for the name of an SQL row. */
export const LONG_KEY = `Köln ${'x'.repeat(300)}`;

/** A running server that has the pinned data. */
export interface StoredData {
  readonly url: string;
  stop(): Promise<void>;
}
