import type { Sale } from '../../sample-app/src/events/sale.interface';

/** The result of a deliberate write that must have no effect. */
export type Probe =
  /** A write with a stale fencing token. */
  | { readonly kind: 'stale'; readonly refused: boolean; readonly refusedDuringSale: number }
  /** A write in the transaction of a critical section that then throws. */
  | { readonly kind: 'failed'; readonly undone: boolean };

/** Reads the seats and sales directly from the inventory or the database, bypassing the shop. */
export interface StockAuditor {
  read(): Promise<{ readonly seatsLeft: number; readonly ledger: readonly Sale[] }>;
  /** Attempts a write that must have no effect. Call this method only with locking on. */
  probe(): Promise<Probe>;
  close(): Promise<void>;
}
