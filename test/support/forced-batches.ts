// Most SQL batches start only behind a long backlog, which ordinary tests never cause.
import { appendFileSync } from 'node:fs';
import { Batcher } from '../../lib/backends/kit/lease/batcher';
import { MysqlDone } from '../../lib/backends/sql/mysql/done';
import { MysqlLease } from '../../lib/backends/sql/mysql/lease';
import { PostgresDone } from '../../lib/backends/sql/postgres/done';
import { PostgresLease } from '../../lib/backends/sql/postgres/lease';

export const LEASE_BATCHES = ['takeAll', 'releaseAll', 'readAll'] as const;
export const ONCE_BATCHES = ['findAll', 'setAll'] as const;

type BatchMethod = (...args: unknown[]) => Promise<Iterable<unknown>>;

const originalMembers = new WeakMap<object, PropertyDescriptorMap>();

/** Makes a copy of the class `Batcher` send every request in a batch, even a lone request, or restores the class. */
export function setBatchesForced({ prototype }: { readonly prototype: object }, isForced: boolean): void {
  const original = originalMembers.get(prototype) ?? Object.getOwnPropertyDescriptors(prototype);
  originalMembers.set(prototype, original);

  const forced = { skipsQueue: { get: () => false }, minBatch: { get: () => 1 } };
  Object.defineProperties(prototype, isForced ? forced : original);
}

const logFiles = new Set<string>();

/** Forces batches in this process, and records those of backends that open later. @param logFile - see `WorkLog` */
export function forceBatches(logFile: string): void {
  if (logFiles.has(logFile)) return;
  logFiles.add(logFile);

  setBatchesForced(Batcher, true);
  for (const { prototype } of [PostgresLease, MysqlLease]) recordBatches(prototype, LEASE_BATCHES, logFile);
  for (const { prototype } of [PostgresDone, MysqlDone]) recordBatches(prototype, ONCE_BATCHES, logFile);
}

/** Records only batches with a result, because the fallback to single statements would hide a batch that always fails. */
function recordBatches(prototype: object, names: readonly string[], logFile: string): void {
  const methods = prototype as Record<string, BatchMethod>;

  for (const name of names) {
    const original = methods[name]!;
    let isRecorded = false;

    methods[name] = async function (...args) {
      const results = await original.apply(this, args);
      if (!isRecorded && [...results].length > 0) {
        isRecorded = true;
        appendFileSync(logFile, `${name}\n`);
      }
      return results;
    };
  }
}
