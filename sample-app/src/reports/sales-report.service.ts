import { Injectable, Logger } from '@nestjs/common';
import { StockRepository } from '../storage/stock.repository';

@Injectable()
export class SalesReportService {
  private readonly logger = new Logger(SalesReportService.name);

  constructor(private readonly stock: StockRepository) {}

  /** Logs the report. A real shop would send an email, which must not arrive once per instance. */
  async write(): Promise<void> {
    const sales = await this.stock.sales();
    this.logger.log(`Seats sold so far: ${sales.reduce((sum, { seats }) => sum + seats, 0)}`);
  }
}
