import { Module } from '@nestjs/common';
import { BoxOfficeService } from './box-office.service';
import { EventsController } from './events.controller';
import { TicketService } from './ticket.service';

@Module({
  controllers: [EventsController],
  providers: [BoxOfficeService, TicketService],
})
export class EventsModule {}
