import { type DynamicModule, Module, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { DistributedLock } from 'nestlock';
import { DataSource } from 'typeorm';
import { openDatabase } from './open-database';
import { EntityNotFoundFilter } from './entity-not-found.filter';
import { createTables } from './tables';
import type { DatabaseName } from './urls';

/**
 * Import this module before `LockModule`, so that the database stays open while `LockModule` waits for the critical
 * sections at shutdown.
 */
@Module({})
export class DatabaseModule implements OnModuleInit, OnApplicationShutdown {
  static forRoot(name: DatabaseName, url: string | undefined): DynamicModule {
    return {
      module: DatabaseModule,
      global: true,
      providers: [
        { provide: DataSource, useFactory: () => openDatabase(name, url) },
        { provide: APP_FILTER, useClass: EntityNotFoundFilter },
      ],
      exports: [DataSource],
    };
  }

  constructor(private readonly dataSource: DataSource) {}

  /** Creates the tables under a lock, because several processes may start at the same time. */
  @DistributedLock('tables')
  async onModuleInit(): Promise<void> {
    await createTables(this.dataSource);
  }

  async onApplicationShutdown(): Promise<void> {
    await this.dataSource.destroy();
  }
}
