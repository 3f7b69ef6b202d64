import { Controller, Get, Param, Post } from '@nestjs/common';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import { InvoiceParamsDto } from './dto/invoice-params.dto';
import { InvoicePrinter, PRINTS_AT_ONCE } from './invoice-printer';
import { InvoiceService } from './invoice.service';

@Controller('invoices')
export class InvoicesController {
  constructor(
    private readonly invoices: InvoiceService,
    private readonly printer: InvoicePrinter,
  ) {}

  /** Returns the limit, and the current and highest numbers of concurrent prints. */
  @Get()
  async load(): Promise<{ limit: number; now: number; peak: number }> {
    return { limit: PRINTS_AT_ONCE, ...(await this.printer.load()) };
  }

  @Post(':saleId')
  print(@Param() { saleId }: InvoiceParamsDto): Promise<Sale> {
    return this.invoices.print(saleId);
  }
}
