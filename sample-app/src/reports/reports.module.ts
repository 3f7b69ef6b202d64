import { Module } from '@nestjs/common';
import { SalesReportJob } from './sales-report.job';
import { SalesReportService } from './sales-report.service';

@Module({ providers: [SalesReportJob, SalesReportService] })
export class ReportsModule {}
