import { Injectable, Logger } from '@nestjs/common';
import { DistributedLock, InjectLockService, LockService } from 'nestlock';
import { DataSource } from 'typeorm';
import { Account } from './account.entity.js';

/** Charges a card, and then credits an account. This order suits only a transaction that cannot refuse. */
@Injectable()
export class TopUpService {
  constructor(
    private readonly dataSource: DataSource,
    @InjectLockService('ledger') private readonly ledger: LockService,
  ) {}

  /** Adds a positive `amount` to the account `id`. A rollback does not undo the charge, so retry until it succeeds. */
  @DistributedLock('top-up:{paymentId}', { once: '7d' }) // a lease of the default module
  async topUp(paymentId: string, id: string, amount: number) {
    await this.dataSource.manager.findOneByOrFail(Account, { id }); // charge nothing for an unknown account
    await this.chargeCard(paymentId, amount);

    await this.dataSource.transaction(async (tx) => {
      await this.ledger.acquireWithin(tx, `account:${id}`); // as in all code that changes an account
      const { done } = await this.ledger.acquireWithin(tx, `credit:${paymentId}`, { once: '7d' });
      if (done) return; // an earlier call has committed, but has then crashed or lost its lease

      await tx.findOneByOrFail(Account, { id }); // rejects an account that was deleted meanwhile
      await tx.increment(Account, { id }, 'balance', amount);
    });
  }

  /** Charges the card. Replace the body with a call of your provider, with `paymentId` as the idempotency key. */
  private async chargeCard(paymentId: string, amount: number): Promise<void> {
    Logger.log(`Charging ${amount} for ${paymentId}`);
  }
}
