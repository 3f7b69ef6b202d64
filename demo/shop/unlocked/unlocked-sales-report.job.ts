import { Injectable } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { RecordedSalesReport } from '../reports/recorded-sales-report';
import { REPORT_CRON, type SalesReportJob } from '../../../sample-app/src/reports/sales-report.job';

/** `SalesReportJob` without its lock: every process runs the job. */
@Injectable()
export class UnlockedSalesReportJob implements Pick<SalesReportJob, 'run'> {
  constructor(private readonly report: RecordedSalesReport) {}

  @Cron(REPORT_CRON)
  async run(): Promise<void> {
    await this.report.write();
  }
}
