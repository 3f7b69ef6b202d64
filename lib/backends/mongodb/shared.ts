// The statements for the shared holders in a document's field `shared`.
// The expressions work on lists of `{ k: id, v: entry }`.
import { randomUUID } from 'node:crypto';
import { entryIdsOf, limitOf, micros } from '../kit/lease/row';
import type { Share } from '../kit/lease/statements';
import type { LockCollection, Request } from './collection';
import { extension, granted, having, modify, NOW } from './updates';

const ENTRIES = { $objectToArray: { $ifNull: ['$shared', {}] } };
const valueAt = (index: number) => ({ $arrayElemAt: ['$$this.v', index] });
const valuesAt = (index: number, input: unknown) => ({ $map: { input, in: valueAt(index) } });
const holdersIn = (input: unknown) => ({ $filter: { input, cond: { $gt: [valueAt(1), 0] } } });

/**
 * The filter of an upsert cannot contain `$expr`, so the pipeline has the condition.
 * The stamp shows whether the condition was met.
 */
export async function share(collection: LockCollection, { row, claims, yields, needed, limit, fences }: Share) {
  const isLive = { $gt: [{ $max: [valueAt(0), valueAt(3)] }, NOW] };
  const isOther = { $not: [{ $in: ['$$this.k', { $literal: entryIdsOf(claims) }] }] };
  const others = { $filter: { input: ENTRIES, cond: { $and: [isLive, isOther] } } };

  const counted = yields ? '$$others' : holdersIn('$$others'); // a mark that is not ignored counts as a negative limit
  const smallestLimit = { $min: [limit, { $min: valuesAt(1, counted) }] };
  const hasRoom = { $lte: [{ $add: [{ $size: counted }, needed] }, smallestLimit] };
  const hasNoExclusiveHolder = { $or: [{ $not: ['$holder'] }, { $lte: ['$expiresAt', NOW] }] };
  const admits = { $and: [hasNoExclusiveHolder, hasRoom] };

  const own = claims.map((claim) => ({
    k: { $literal: claim.holder },
    v: [{ $add: [NOW, micros(claim.ttl)] }, limitOf(claim), { $literal: claim.label }],
  }));
  const ttl = claims.reduce((longest, claim) => Math.max(longest, claim.ttl), 0);
  const shared = { $arrayToObject: { $concatArrays: ['$$others', own] } };
  const changes = { holder: null, shared, ...granted({ ttl, fences, label: claims[0]!.label }) };

  const after = { $cond: [admits, { $mergeObjects: ['$$ROOT', changes] }, '$$ROOT'] };
  const pipeline = [{ $replaceRoot: { newRoot: { $let: { vars: { others }, in: after } } } }];
  const found = await modify(collection, { _id: row }, pipeline, true);
  return found?.stamp === changes.stamp ? BigInt(found.fence! - fences + 1) : undefined;
}

/** Resolves with `undefined` if the server has no pipelines. */
export async function remove(collection: LockCollection, row: string, ids: readonly string[]) {
  const lastEnd = { $max: [0, { $max: valuesAt(0, holdersIn(ENTRIES)) }] };
  const $set = { expiresAt: { $cond: ['$holder', '$expiresAt', lastEnd] }, stamp: randomUUID() };
  const pipeline = [{ $unset: ids.map((id) => `shared.${id}`) }, { $set }];
  const found = await modify(collection, having(row, ids), pipeline, false);

  // Wake the waiters with a plain update. A change stream may report a pipeline as a replacement, without its
  // removed fields.
  const wake = { $set: { stamp: randomUUID() }, $unset: { awaited: true as const } };
  if (found?.awaited && !found.holder) await collection.use((locks) => locks.updateOne({ _id: row }, wake));

  return found === undefined ? undefined : found !== null;
}

export function extend(collection: LockCollection, row: string, ids: readonly string[], ttl: number): Promise<boolean> {
  const request: Request<boolean> = async (locks, serverTime) => {
    const now = await serverTime();
    const update = extension(ids, now + micros(ttl));
    const { matchedCount } = await locks.updateOne(having(row, ids), update);
    return matchedCount > 0;
  };
  return collection.use(request, { isUrgent: true });
}
