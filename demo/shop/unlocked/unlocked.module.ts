import { Module } from '@nestjs/common';
import { BoxOfficeService } from '../../../sample-app/src/events/box-office.service';
import { EventsController } from '../../../sample-app/src/events/events.controller';
import { TicketService } from '../../../sample-app/src/events/ticket.service';
import { InvoicePrinter } from '../invoices/invoice-printer';
import { InvoiceService } from '../invoices/invoice.service';
import { InvoicesController } from '../invoices/invoices.controller';
import { ReportsController } from '../reports/reports.controller';
import { RecordedSalesReport } from '../reports/recorded-sales-report';
import { UnlockedInvoiceService } from './unlocked-invoice.service';
import { UnlockedSalesReportJob } from './unlocked-sales-report.job';
import { UnlockedTicketService } from './unlocked-ticket.service';

/** Provides the events, invoices and reports without locks, for the comparison (LOCKING=off). */
@Module({
  controllers: [EventsController, InvoicesController, ReportsController],
  providers: [
    BoxOfficeService,
    InvoicePrinter,
    RecordedSalesReport,
    UnlockedSalesReportJob,
    { provide: TicketService, useClass: UnlockedTicketService },
    { provide: InvoiceService, useClass: UnlockedInvoiceService },
  ],
})
export class UnlockedModule {}
