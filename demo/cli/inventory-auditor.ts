import type { Sale } from '../../sample-app/src/events/sale.interface';
import type { TicketEvent } from '../../sample-app/src/events/ticket-event.interface';
import type { InventoryStats } from '../inventory/inventory-server';
import type { StockAuditor, Probe } from './stock-auditor';
import type { HttpClient } from '../fleet/http-client';

export class InventoryAuditor implements StockAuditor {
  private readonly event: string;

  constructor(
    private readonly inventory: string,
    event: string,
    private readonly client: HttpClient,
  ) {
    this.event = `${inventory}/events/${event}`;
  }

  async read(): Promise<{ seatsLeft: number; ledger: readonly Sale[] }> {
    const { seats: seatsLeft } = await this.client.get<TicketEvent>(this.event);
    return { seatsLeft, ledger: await this.client.get<Sale[]>(`${this.inventory}/sales`) };
  }

  /** Attempts to rewrite the event with a stale fencing token, and reports whether the inventory rejected the write. */
  async probe(): Promise<Probe> {
    const { staleRefused } = await this.client.get<InventoryStats>(`${this.inventory}/stats`);
    const token = { 'x-fencing-token': '1' };
    const { status } = await this.client.send('PUT', this.event, await this.client.get(this.event), token);
    return { kind: 'stale', refused: status === 412, refusedDuringSale: staleRefused };
  }

  async close(): Promise<void> {}
}
