import { type DynamicModule, Module } from '@nestjs/common';
import { INVENTORY_URL, InventoryClient } from './inventory.client';

/** The injection token for the name of this instance, which appears in the reports. */
export const POD = Symbol('POD');

@Module({})
export class InventoryModule {
  static forRoot(url: string, pod: string): DynamicModule {
    return {
      module: InventoryModule,
      global: true,
      providers: [InventoryClient, { provide: INVENTORY_URL, useValue: url }, { provide: POD, useValue: pod }],
      exports: [InventoryClient, POD],
    };
  }
}
