import { type DynamicModule, Module, type OnApplicationShutdown } from '@nestjs/common';
import { APP_FILTER } from '@nestjs/core';
import { DataSource } from 'typeorm';
import { openDatabase } from './open-database';
import { EntityNotFoundFilter } from './entity-not-found.filter';
import { TablesModule } from './tables.module';
import type { DatabaseName } from './urls';

/**
 * Import this module before `LockModule`, so that the database stays open while `LockModule` waits for the critical
 * sections at shutdown. This module must use no locks itself, or Nest 12.8 closes this module first.
 */
@Module({})
export class DatabaseModule implements OnApplicationShutdown {
  static forRoot(name: DatabaseName, url: string | undefined): DynamicModule {
    return {
      module: DatabaseModule,
      global: true,
      imports: [TablesModule],
      providers: [
        { provide: DataSource, useFactory: () => openDatabase(name, url) },
        { provide: APP_FILTER, useClass: EntityNotFoundFilter },
      ],
      exports: [DataSource],
    };
  }

  constructor(private readonly dataSource: DataSource) {}

  async onApplicationShutdown(): Promise<void> {
    await this.dataSource.destroy();
  }
}
