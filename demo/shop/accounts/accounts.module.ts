import { Module } from '@nestjs/common';
import { AccountService } from './account.service';
import { AccountsController } from './accounts.controller';

/** Requires `DatabaseModule` and the `LockModule` instance "accounts". */
@Module({
  controllers: [AccountsController],
  providers: [AccountService],
})
export class AccountsModule {}
