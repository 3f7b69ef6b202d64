// Records successful runs for the `once` option in the lock's document, so that one atomic update checks the holder and
// writes the record.
import type { LockBackend } from '../../core/backend';
import { LockLostError } from '../../core/errors';
import type { LeaseGrant } from '../kit/lease/grant';
import { micros } from '../kit/lease/row';
import { rowName } from '../kit/row-names';
import type { LockCollection } from './collection';
import { find, heldBy } from './statements';
import { purgeAfter } from './updates';

export function doneWork({ retry }: LockCollection): Pick<LockBackend, 'recall' | 'remember' | 'forget'> {
  return {
    async recall(key) {
      const [{ began }, now] = await retry(find(rowName('lease', key)));
      return { now: now / 1_000, began: began === undefined ? undefined : began / 1_000 };
    },

    async remember(key, { began, ms }, holding) {
      // The check for a lost lock is skipped if `claim` is undefined: the caller passed no grant, or a wrapping backend
      // passed its own.
      const { claim } = ('grant' in holding ? holding.grant : {}) as Partial<LeaseGrant>;

      const { matchedCount } = await retry(async (locks, serverTime) => {
        const now = await serverTime();
        const doneUntil = now + micros(ms);
        const filter = claim ? { ...heldBy(claim), expiresAt: { $gt: now } } : { _id: rowName('lease', key) };
        const $max = { began: Math.round(began * 1_000), purgeAt: purgeAfter(doneUntil) };
        return locks.updateOne(filter, { $max, $set: { doneUntil } }, { upsert: !claim });
      });
      if (claim && matchedCount === 0) throw new LockLostError(key, { reason: 'stolen' });
    },

    /**
     * Reads the record, then removes it only if it is unchanged, so that a late or retried request cannot remove
     * a newer record.
     */
    async forget(key) {
      const [{ _id, began, doneUntil = 0 }, now] = await retry(find(rowName('lease', key)));
      if (began !== undefined) {
        await retry((locks) => locks.updateOne({ _id, began }, { $unset: { began: 1, doneUntil: 1 } }));
      }
      return doneUntil > now;
    },
  };
}
