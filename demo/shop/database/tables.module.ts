import { Module, type OnModuleInit } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import { DataSource } from 'typeorm';
import { createTables } from './tables';

@Module({})
export class TablesModule implements OnModuleInit {
  constructor(private readonly dataSource: DataSource) {}

  /** Creates the tables under a lock, because several processes may start at the same time. */
  @DistributedLock('tables')
  async onModuleInit(): Promise<void> {
    await createTables(this.dataSource);
  }
}
