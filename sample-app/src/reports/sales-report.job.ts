import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestlock';
import { SalesReportService } from './sales-report.service';

/** Every two seconds. */
export const REPORT_CRON = '*/2 * * * * *';

@Injectable()
export class SalesReportJob {
  constructor(private readonly report: SalesReportService) {}

  /** Runs on one instance per tick. The timer fires on every instance, and the other instances skip the run. */
  @Cron(REPORT_CRON)
  @OncePerTick('sales-report')
  async run(): Promise<void> {
    await this.report.write();
  }
}
