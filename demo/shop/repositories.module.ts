import { type DynamicModule, Module, type Type } from '@nestjs/common';
import { CartRepository } from '../../sample-app/src/storage/cart.repository';
import { StockRepository } from '../../sample-app/src/storage/stock.repository';
import { InventoryCartRepository } from './inventory-client/inventory-cart.repository';

/** Replaces the sample app's `StorageModule`, so that the data is stored in the inventory or in the database. */
@Module({})
export class RepositoriesModule {
  static forRoot(stock: Type<StockRepository>): DynamicModule {
    return {
      module: RepositoriesModule,
      global: true,
      providers: [
        { provide: StockRepository, useClass: stock },
        { provide: CartRepository, useClass: InventoryCartRepository },
      ],
      exports: [StockRepository, CartRepository],
    };
  }
}
