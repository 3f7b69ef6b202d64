import { Injectable } from '@nestjs/common';
import { BoxOfficeService } from '../../../sample-app/src/events/box-office.service';
import type { BuyTicketsDto } from '../../../sample-app/src/events/dto/buy-tickets.dto';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import type { TicketService } from '../../../sample-app/src/events/ticket.service';

/** `TicketService` without its lock. */
@Injectable()
export class UnlockedTicketService implements Pick<TicketService, 'buy'> {
  constructor(private readonly boxOffice: BoxOfficeService) {}

  async buy(eventId: string, order: BuyTicketsDto): Promise<Sale> {
    return this.boxOffice.sell(eventId, order);
  }
}
