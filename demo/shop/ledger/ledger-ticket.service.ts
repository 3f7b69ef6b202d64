import { Injectable } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import { BoxOfficeService } from '../../../sample-app/src/events/box-office.service';
import type { BuyTicketsDto } from '../../../sample-app/src/events/dto/buy-tickets.dto';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import type { TicketService } from '../../../sample-app/src/events/ticket.service';

/** Replaces `TicketService` if the seats are stored in the database. */
@Injectable()
export class LedgerTicketService implements Pick<TicketService, 'buy'> {
  constructor(private readonly boxOffice: BoxOfficeService) {}

  /** Sells the seats in the transaction of the lock. With the "optimistic" strategy, the method runs again after a conflict. */
  @DistributedLock('event:{eventId}', { instance: 'ledger' })
  async buy(eventId: string, order: BuyTicketsDto): Promise<Sale> {
    return this.boxOffice.sell(eventId, order);
  }
}
