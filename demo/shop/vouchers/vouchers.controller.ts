import { ConflictException, Controller, Param, Post, UseInterceptors } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import type { EntityManager } from 'typeorm';
import { Transaction, TransactionInterceptor } from '../database/transaction.interceptor';
import { VoucherParamsDto } from './dto/voucher-params.dto';
import { Voucher } from './voucher.entity';

const MAX_REDEMPTIONS = 10;

@Controller('vouchers/:code')
@UseInterceptors(TransactionInterceptor)
export class VouchersController {
  /**
   * Redeems the voucher. The lock is released after the interceptor has committed, so the next request reads this update.
   * With `scope: 'request'`, requests also wait for the lock before their transaction begins, and do not occupy pool
   * connections.
   */
  @Post('redemptions')
  @DistributedLock('voucher:{req.params.code}', { scope: 'request' })
  async redeem(@Param() { code }: VoucherParamsDto, @Transaction() tx: EntityManager): Promise<Voucher> {
    const voucher = (await tx.findOneBy(Voucher, { code })) ?? tx.create(Voucher, { code, redemptions: 0 });
    if (voucher.redemptions >= MAX_REDEMPTIONS) throw new ConflictException('The voucher is used up.');
    voucher.redemptions++;
    return tx.save(voucher);
  }
}
