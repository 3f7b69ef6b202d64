import { Module } from '@nestjs/common';
import { BoxOfficeService } from '../../../sample-app/src/events/box-office.service';
import { EventsController } from '../../../sample-app/src/events/events.controller';
import { TicketService } from '../../../sample-app/src/events/ticket.service';
import { LedgerTicketService } from './ledger-ticket.service';

/** Replaces `EventsModule` if the seats are stored in the database. */
@Module({
  controllers: [EventsController],
  providers: [BoxOfficeService, { provide: TicketService, useClass: LedgerTicketService }],
})
export class LedgerEventsModule {}
