import { Controller, Get } from '@nestjs/common';
import { type ReportRun, RecordedSalesReport } from './recorded-sales-report';

@Controller('reports')
export class ReportsController {
  constructor(private readonly report: RecordedSalesReport) {}

  @Get()
  runs(): Promise<ReportRun[]> {
    return this.report.runs();
  }
}
