import { randomBytes } from 'node:crypto';
import { polling } from './polling.mjs';

const DUPLICATE_KEY = 11_000;

/** Creates a handwritten lease with the client's clock, and without renewal, fencing token or TTL index. */
export function create(client, { ttl, retryDelay }) {
  const locks = client.db().collection('bare');
  const owner = randomBytes(16).toString('hex');
  let calls = 0;
  return polling(async (_id) => {
    const holder = `${owner}${calls++}`;
    const now = Date.now();
    const lease = { $set: { holder, expiresAt: now + ttl } };
    try {
      await locks.findOneAndUpdate({ _id, expiresAt: { $lt: now } }, lease, { upsert: true });
    } catch (error) {
      if (error.code === DUPLICATE_KEY) return undefined;
      throw error;
    }
    return () => locks.updateOne({ _id, holder }, { $set: { expiresAt: 0 } });
  }, retryDelay);
}
