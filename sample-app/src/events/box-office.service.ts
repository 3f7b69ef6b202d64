import { randomUUID } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { StockRepository } from '../storage/stock.repository';
import type { BuyTicketsDto } from './dto/buy-tickets.dto';
import { SoldOutException } from './sold-out.exception';
import type { Sale } from './sale.interface';
import type { TicketEvent } from './ticket-event.interface';

/** Sells seats with a read-modify-write sequence. Without a lock, two concurrent sales would read and sell the same seats. */
@Injectable()
export class BoxOfficeService {
  constructor(private readonly stock: StockRepository) {}

  /**
   * Sells the seats. The caller must hold the event's lock.
   *
   * @throws SoldOutException if too few seats are left
   */
  async sell(eventId: string, { buyer, seats }: BuyTicketsDto): Promise<Sale> {
    const event = await this.stock.event(eventId);
    if (event.seats < seats) throw new SoldOutException(event.seats);
    const sale = { id: randomUUID(), eventId, buyer, seats, firstSeat: event.seats };
    await this.stock.record({ ...event, seats: event.seats - seats }, sale);
    return sale;
  }

  events(): Promise<TicketEvent[]> {
    return this.stock.events();
  }

  event(eventId: string): Promise<TicketEvent> {
    return this.stock.event(eventId);
  }

  async salesOf(eventId: string): Promise<Sale[]> {
    const sales = await this.stock.sales();
    return sales.filter((sale) => sale.eventId === eventId);
  }
}
