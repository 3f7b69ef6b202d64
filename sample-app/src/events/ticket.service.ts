import { Injectable } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import { BoxOfficeService } from './box-office.service';
import type { BuyTicketsDto } from './dto/buy-tickets.dto';
import type { Sale } from './sale.interface';

@Injectable()
export class TicketService {
  constructor(private readonly boxOffice: BoxOfficeService) {}

  /** Serves one buyer at a time for each event, across all instances. Buyers of other events do not wait. */
  @DistributedLock('event:{eventId}')
  async buy(eventId: string, order: BuyTicketsDto): Promise<Sale> {
    return this.boxOffice.sell(eventId, order);
  }
}
