import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { OncePerTick } from 'nestlock';
import { REPORT_CRON, SalesReport } from './sales-report';

@Injectable()
export class SalesReportJob {
  constructor(private readonly report: SalesReport) {}

  /** The timer fires in every process. One process runs the job, and the others skip it. */
  @Cron(REPORT_CRON)
  @OncePerTick('sales-report')
  async run(): Promise<void> {
    await this.report.write();
  }
}
