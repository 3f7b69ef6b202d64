// The record of `once` is part of the lock's document, so that one atomic update checks the holder and writes the record.
import type { Holding, Recollection } from '../../core/backend';
import type { LeaseGrant } from '../kit/lease/grant';
import { micros } from '../kit/lease/row';
import { untilAvailable } from '../kit/requests';
import { rowName } from '../kit/row-names';
import type { LockCollection } from './collection';
import { find, heldBy, purgeAfter } from './statements';

export async function recall(collection: LockCollection, key: string): Promise<Recollection> {
  const [found, now] = await find(collection, rowName('lease', key));
  return { now: now / 1_000, began: found?.began === undefined ? undefined : found.began / 1_000 };
}

/** Resolves with `false` if the lock was lost. */
export async function remember(
  collection: LockCollection,
  key: string,
  { began, ms }: { began: number; ms: number },
  holding: Holding,
): Promise<boolean> {
  const { claim } = ('grant' in holding ? holding.grant : {}) as Partial<LeaseGrant>; // missing if another backend wraps the grant
  const { matchedCount } = await collection.use(async (locks, serverTime) => {
    const now = await serverTime();
    const doneUntil = now + micros(ms);
    const filter = claim ? { ...heldBy(claim), expiresAt: { $gt: now } } : { _id: rowName('lease', key) };
    const $max = { began: Math.round(began * 1_000), purgeAt: purgeAfter(doneUntil) };
    return locks.updateOne(filter, { $max, $set: { doneUntil } }, { upsert: !claim });
  });
  return !claim || matchedCount > 0;
}

/** Removes only the record that was read first, so that a late or retried request cannot remove a newer record. */
export async function forget(collection: LockCollection, key: string): Promise<boolean> {
  const [found, now] = await untilAvailable(collection.context, () => find(collection, rowName('lease', key)));
  if (found?.began === undefined) return false;
  const { _id, began, doneUntil = 0 } = found;
  await untilAvailable(collection.context, () =>
    collection.use((locks) => locks.updateOne({ _id, began }, { $unset: { began: true, doneUntil: true } })),
  );
  return doneUntil > now;
}
