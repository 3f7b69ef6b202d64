import { ConflictException } from '@nestjs/common';

/**
 * Thrown when the inventory rejects a stale fencing token: the lock was lost, and another holder has accessed the document since.
 * Nothing was changed, so the buyer can retry.
 */
export class StaleWriteException extends ConflictException {
  constructor() {
    super({ statusCode: 409, code: 'STALE_WRITE', message: 'This took too long and was not done. Try again.' });
  }
}
