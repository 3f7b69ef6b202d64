import { Module } from '@nestjs/common';
import { VouchersController } from './vouchers.controller';

/** Needs the database. */
@Module({ controllers: [VouchersController] })
export class VouchersModule {}
