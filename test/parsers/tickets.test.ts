import { LockConfigError } from '../../lib/core/errors';
import { readTicket, ticketFor } from '../../lib/core/input/ticket';
import { fc } from '../support/properties';
import { anyText, expectOnly } from './support';

const lock = fc.record({
  key: anyText,
  holderPrefix: anyText,
  fence: fc.bigInt({ min: 0n }),
  ttl: fc.maxSafeNat(),
  heldUntil: fc.maxSafeNat(),
});
const lockLists = fc.array(lock, { minLength: 1, maxLength: 3 });

it('a ticket is URL-safe, and keeps its locks', async () => {
  await fc.assert(
    fc.property(lockLists, (locks) => {
      const ticket = ticketFor(locks);
      expect(encodeURIComponent(ticket)).toBe(ticket);
      expect(readTicket(ticket)).toEqual(locks);
    }),
  );
});

it('a truncated ticket is rejected', async () => {
  await fc.assert(
    fc.property(lockLists.map(ticketFor), fc.nat(), (ticket, length) => {
      expect(() => readTicket(ticket.slice(0, length % ticket.length))).toThrow(LockConfigError);
    }),
  );
});

it('any other value is accepted, or rejected with LockConfigError', async () => {
  const json = fc.jsonValue({ maxDepth: 2 });
  const encoded = json.map((value) => Buffer.from(JSON.stringify([1, value])).toString('base64url'));
  await fc.assert(
    fc.property(fc.oneof(anyText, json, encoded), (value) => {
      expectOnly(LockConfigError, () => readTicket(value as string));
    }),
  );
});
