import { Injectable, NotFoundException } from '@nestjs/common';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import { InventoryClient } from '../inventory-client/inventory.client';
import type { InventoryStats } from '../../inventory/inventory-server';
import { StockRepository } from '../../../sample-app/src/storage/stock.repository';

/** The maximum number of invoices that the printing service can handle at once. */
export const PRINTS_AT_ONCE = 3;

/** A client of the printing service, which all processes share. */
@Injectable()
export class InvoicePrinter {
  constructor(
    private readonly inventory: InventoryClient,
    private readonly stock: StockRepository,
  ) {}

  /**
   * Prints the invoice of a sale.
   *
   * @throws NotFoundException if the sale does not exist
   */
  async print(saleId: string): Promise<Sale> {
    const sales = await this.stock.sales();
    const sale = sales.find(({ id }) => id === saleId);
    if (!sale) throw new NotFoundException(`There is no sale "${saleId}"`);
    await this.inventory.post('prints', sale);
    return sale;
  }

  /** Returns the current and highest numbers of concurrent prints. */
  async load(): Promise<InventoryStats['prints']> {
    const { prints } = await this.inventory.get<InventoryStats>(['stats']);
    return prints;
  }
}
