import { Injectable } from '@nestjs/common';
import { LockService } from 'nestlock';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import type { TicketEvent } from '../../../sample-app/src/events/ticket-event.interface';
import { InventoryClient } from './inventory.client';
import type { StockRepository } from '../../../sample-app/src/storage/stock.repository';

/** Stores the seats in the inventory, which has no transactions. Fencing tokens prevent writes after the lock is lost. */
@Injectable()
export class InventoryStockRepository implements StockRepository {
  constructor(
    private readonly inventory: InventoryClient,
    private readonly locks: LockService,
  ) {}

  events(): Promise<TicketEvent[]> {
    return this.inventory.get(['events']);
  }

  event(id: string): Promise<TicketEvent> {
    return this.inventory.get(['events', id], this.locks.current());
  }

  sales(): Promise<Sale[]> {
    return this.inventory.get(['sales']);
  }

  async record(event: TicketEvent, sale: Sale): Promise<void> {
    await this.inventory.put(['events', sale.eventId], event, this.locks.current());
    await this.inventory.post('sales', sale);
  }
}
