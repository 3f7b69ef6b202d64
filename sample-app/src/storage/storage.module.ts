import { Global, Module } from '@nestjs/common';
import { CartRepository } from './cart.repository';
import { StockRepository } from './stock.repository';

@Global()
@Module({
  providers: [CartRepository, StockRepository],
  exports: [CartRepository, StockRepository],
})
export class StorageModule {}
