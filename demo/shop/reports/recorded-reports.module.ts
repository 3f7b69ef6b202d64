import { Module } from '@nestjs/common';
import { SalesReportJob } from '../../../sample-app/src/reports/sales-report.job';
import { SalesReportService } from '../../../sample-app/src/reports/sales-report.service';
import { RecordedSalesReport } from './recorded-sales-report';
import { ReportsController } from './reports.controller';

/** The sample app's cron job, with a record of its runs. */
@Module({
  controllers: [ReportsController],
  providers: [SalesReportJob, RecordedSalesReport, { provide: SalesReportService, useExisting: RecordedSalesReport }],
})
export class RecordedReportsModule {}
