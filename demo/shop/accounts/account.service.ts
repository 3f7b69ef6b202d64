import { Injectable } from '@nestjs/common';
import { InjectLockService, LockService } from 'nestlock';
import { DataSource } from 'typeorm';
import { Account } from './account.entity';
import { OverdrawnException } from './overdrawn.exception';

@Injectable()
export class AccountService {
  constructor(
    private readonly dataSource: DataSource,
    @InjectLockService('accounts') private readonly locks: LockService,
  ) {}

  get(id: string): Promise<Account> {
    return this.dataSource.manager.findOneByOrFail(Account, { id });
  }

  /**
   * Adds to the balance. The first deposit creates the account, which is safe because a key can be locked before its row
   * exists.
   */
  deposit(id: string, amount: number): Promise<Account> {
    return this.dataSource.transaction(async (tx) => {
      await this.locks.acquireWithin(tx, `account:${id}`);
      const account = (await tx.findOneBy(Account, { id })) ?? tx.create(Account, { id, balance: 0 });
      account.balance += amount;
      return tx.save(account);
    });
  }

  /**
   * Subtracts from the balance.
   *
   * @throws OverdrawnException if the balance is too low
   */
  withdraw(id: string, amount: number): Promise<Account> {
    return this.dataSource.transaction(async (tx) => {
      await this.locks.acquireWithin(tx, `account:${id}`); // held until the transaction ends
      const account = await tx.findOneByOrFail(Account, { id });
      if (account.balance < amount) throw new OverdrawnException(account.balance);
      account.balance -= amount;
      return tx.save(account);
    });
  }
}
