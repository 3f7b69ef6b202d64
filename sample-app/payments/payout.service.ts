import { ConflictException, Injectable, Logger } from '@nestjs/common';
import { DistributedLock, InjectLockService, LockService } from 'nestlock';
import { DataSource } from 'typeorm';
import { Account } from './account.entity.js';
import { Payout } from './payout.entity.js';

/** Subtracts an amount from an account, pays it out, and gives it back after a decline. */
@Injectable()
export class PayoutService {
  constructor(
    private readonly dataSource: DataSource,
    @InjectLockService('ledger') private readonly ledger: LockService,
  ) {}

  /** Pays a positive `amount` out of the account `id`. A repeated call continues the payout, or returns its result. */
  @DistributedLock('payout:{paymentId}') // a lease of the default module, without `once`
  async payOut(paymentId: string, id: string, amount: number) {
    const payout = await this.reserve(paymentId, id, amount);
    if (payout.status !== 'pending') return payout.status;

    const isPaid = await this.sendMoney(payout.paymentId, payout.amount);
    const status = isPaid ? 'paid' : 'declined';
    await this.settle(payout, status);
    return status;
  }

  /** Subtracts the amount, unless an earlier call has done so. Returns the payout's row. */
  private reserve(paymentId: string, id: string, amount: number) {
    return this.dataSource.transaction(async (tx) => {
      await this.ledger.acquireWithin(tx, `account:${id}`);

      const isKnown = await tx.existsBy(Payout, { paymentId });
      if (!isKnown) {
        const account = await tx.findOneByOrFail(Account, { id });
        const balance = Number(account.balance); // TypeORM returns a decimal or bigint column as a string
        if (balance < amount) throw new ConflictException('The balance is too low');
        await tx.decrement(Account, { id }, 'balance', amount);
        await tx.insert(Payout, { paymentId, accountId: id, amount, status: 'pending' });
      }

      const payout = await tx.findOneBy(Payout, { paymentId, accountId: id, amount });
      if (!payout) throw new ConflictException('This paymentId belongs to another account or amount');
      return payout;
    });
  }

  /** Records the provider's answer. After a decline, only the call that changes the status gives the amount back. */
  private settle({ paymentId, accountId, amount }: Payout, status: 'paid' | 'declined') {
    return this.dataSource.transaction(async (tx) => {
      await this.ledger.acquireWithin(tx, `account:${accountId}`);

      const { affected } = await tx.update(Payout, { paymentId, status: 'pending' }, { status });
      if (affected && status === 'declined') await tx.increment(Account, { id: accountId }, 'balance', amount);
    });
  }

  /**
   * Sends the money. Replace the body with a call of your provider, with `paymentId` as the idempotency key.
   * Return false after a decline, and throw if the outcome is unknown.
   */
  private async sendMoney(paymentId: string, amount: number): Promise<boolean> {
    Logger.log(`Paying out ${amount} for ${paymentId}`);
    return true;
  }
}
