import { Injectable } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import { InvoicePrinter, PRINTS_AT_ONCE } from './invoice-printer';

@Injectable()
export class InvoiceService {
  constructor(private readonly printer: InvoicePrinter) {}

  /** Prints under a semaphore, which limits the concurrent prints across all instances. Further callers wait. */
  @DistributedLock('invoice-printer', { permits: PRINTS_AT_ONCE, waitTimeout: '30s' })
  async print(saleId: string): Promise<Sale> {
    return this.printer.print(saleId);
  }
}
