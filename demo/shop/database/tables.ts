import type { DataSource } from 'typeorm';
import { TicketEventEntity } from '../ledger/ticket-event.entity';
import { type SampleEvents, SAMPLE_EVENTS } from '../../../sample-app/src/storage/sample-events';

/** Creates the missing tables and inserts the initial events. Call this function from only one process at a time. */
export async function createTables(dataSource: DataSource, events: SampleEvents = SAMPLE_EVENTS): Promise<void> {
  await dataSource.synchronize();
  if (await dataSource.manager.exists(TicketEventEntity)) return;
  const rows = Object.entries(events).map(([id, event]) => ({ id, ...event }));
  await dataSource.manager.insert(TicketEventEntity, rows);
}

export async function dropTables(dataSource: DataSource): Promise<void> {
  for (const { tableName } of dataSource.entityMetadatas) await dataSource.query(`DROP TABLE IF EXISTS ${tableName}`);
}
