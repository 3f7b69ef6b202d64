import { Module } from '@nestjs/common';
import { VouchersController } from './vouchers.controller';

/** Requires `DatabaseModule`. */
@Module({ controllers: [VouchersController] })
export class VouchersModule {}
