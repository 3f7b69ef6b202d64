import { Injectable } from '@nestjs/common';
import { InjectLockService, LockService } from 'nestlock';
import { managerOf } from 'nestlock/postgres'; // nestlock/mysql exports the same function
import { DataSource, type EntityManager } from 'typeorm';
import type { Sale } from '../../../sample-app/src/events/sale.interface';
import { SaleEntity } from './sale.entity';
import type { TicketEvent } from '../../../sample-app/src/events/ticket-event.interface';
import { TicketEventEntity } from './ticket-event.entity';
import type { StockRepository } from '../../../sample-app/src/storage/stock.repository';

/** Stores the seats in the database. Under a lock of the `LockModule` instance "ledger", all writes of a sale share one transaction. */
@Injectable()
export class LedgerStockRepository implements StockRepository {
  constructor(
    private readonly dataSource: DataSource,
    @InjectLockService('ledger') private readonly locks: LockService,
  ) {}

  events(): Promise<TicketEvent[]> {
    return this.manager.find(TicketEventEntity, { order: { id: 'ASC' } });
  }

  event(id: string): Promise<TicketEvent> {
    return this.manager.findOneByOrFail(TicketEventEntity, { id });
  }

  sales(): Promise<Sale[]> {
    return this.manager.find(SaleEntity);
  }

  async record({ id, seats }: TicketEvent, sale: Sale): Promise<void> {
    await this.manager.update(TicketEventEntity, { id }, { seats });
    await this.manager.insert(SaleEntity, sale);
  }

  /** Returns the manager of the lock's transaction inside a critical section, and the default manager elsewhere. */
  private get manager(): EntityManager {
    const lock = this.locks.current();
    return lock ? managerOf(lock, this.dataSource) : this.dataSource.manager;
  }
}
