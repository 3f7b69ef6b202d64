import { type LockBackend, LockService } from 'nestlock';
import type { DataSource } from 'typeorm';
import type { Sale } from '../../sample-app/src/events/sale.interface';
import { LedgerStockRepository } from '../shop/ledger/ledger-stock.repository';
import type { StockAuditor, Probe } from './stock-auditor';

export class LedgerAuditor implements StockAuditor {
  private readonly locks: LockService;
  private readonly stock: LedgerStockRepository;

  constructor(
    dataSource: DataSource,
    private readonly event: string,
    backend: LockBackend,
  ) {
    this.locks = new LockService({ backend });
    this.stock = new LedgerStockRepository(dataSource, this.locks);
  }

  async read(): Promise<{ seatsLeft: number; ledger: readonly Sale[] }> {
    const { seats: seatsLeft } = await this.stock.event(this.event);
    return { seatsLeft, ledger: await this.stock.sales() };
  }

  /** Runs a sale that throws after its last write, and checks that the sale was rolled back. */
  async probe(): Promise<Probe> {
    const before = await this.read();
    const failure = new Error('On purpose');
    const selling = this.locks.run(`event:${this.event}`, async () => {
      const event = await this.stock.event(this.event);
      const sale = { id: 'probe', eventId: this.event, buyer: 'probe', seats: 1, firstSeat: event.seats };
      await this.stock.record({ ...event, seats: event.seats - 1 }, sale);
      throw failure;
    });
    await selling.catch((error: unknown) => {
      if (error !== failure) throw error;
    });
    const after = await this.read();
    const undone = after.seatsLeft === before.seatsLeft && after.ledger.length === before.ledger.length;
    return { kind: 'failed', undone };
  }

  close(): Promise<void> {
    return this.locks.close();
  }
}
