// The parts that the statements for exclusive and shared leases have in common.
import { randomUUID } from 'node:crypto';
import type { Filter } from 'mongodb';
import { micros } from '../kit/lease/row';
import type { RowClaim } from '../kit/row-names';
import { codeOf, type LockCollection, type LockDocument, type Request } from './collection';

/**
 * How long an unused document is kept, in ms. A recreated document takes its fencing token from the server's clock, so
 * the token keeps increasing unless the clock is set back by more than this.
 */
const RETENTION = 24 * 60 * 60_000;
/** The codes with which a server rejects a pipeline or `$$NOW`: a parse error, a wrong type, an unsupported feature. */
const NO_PIPELINES = [9, 14, 115, 168, 303, 17_276, 40_324];

export const NOW = { $multiply: [{ $toDouble: '$$NOW' }, 1_000] };

export const purgeAfter = (time: number): Date => new Date(time / 1_000 + RETENTION);

/** Returns the pipeline expressions for the fields that every acquisition sets. */
export function granted({ ttl, fences, label }: Pick<RowClaim, 'ttl' | 'fences' | 'label'>) {
  return {
    label: { $literal: label },
    stamp: randomUUID(),
    expiresAt: { $max: ['$expiresAt', { $add: [NOW, micros(ttl)] }] },
    fence: { $add: [{ $max: [{ $add: ['$fence', 1] }, NOW] }, fences - 1] },
    purgeAt: { $max: ['$purgeAt', { $add: ['$$NOW', Math.ceil(ttl) + RETENTION] }] },
  };
}

/** Returns an update that extends the lease, and the entries of these shared holders, until at least `end`. */
export function extension(ids: readonly string[], end: number) {
  const entries = Object.fromEntries(ids.map((id) => [`shared.${id}.0`, end]));
  return { $max: { expiresAt: end, purgeAt: purgeAfter(end), ...entries }, $set: { stamp: randomUUID() } };
}

export function having(row: string, ids: readonly string[]): Filter<LockDocument> {
  const entries = Object.fromEntries(ids.map((id) => [`shared.${id}`, { $exists: true }]));
  return { _id: row, ...entries };
}

/**
 * Updates a document with a pipeline. Resolves with `null` if no document matches, and with `undefined` if the server
 * has no pipelines.
 */
export function modify(collection: LockCollection, filter: Filter<LockDocument>, pipeline: object[], upsert: boolean) {
  const options = { upsert, returnDocument: 'after', projection: { shared: 0 } } as const;
  return withPipeline(collection, async (locks) => {
    const found = await locks.findOneAndUpdate(filter, pipeline, options).catch(ignoreDuplicate);
    return found ?? null;
  });
}

/** Runs a request that needs a pipeline. Resolves with `undefined` if the server does not support it. */
export async function withPipeline<T>(collection: LockCollection, run: Request<T>): Promise<T | undefined> {
  if (!collection.hasPipelines) return undefined;
  return collection.use(run).catch((error: unknown) => {
    if (!NO_PIPELINES.includes(codeOf(error))) throw error;
    collection.hasPipelines = false;
    return undefined;
  });
}

/** Ignores the duplicate key error that an upsert causes if the document exists, but does not match the filter. */
export function ignoreDuplicate(error: unknown): undefined {
  if (codeOf(error) !== 11_000) throw error;
}
