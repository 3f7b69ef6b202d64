import { Module } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { LockModule } from 'nestlock';
import { sqliteBackend } from 'nestlock/sqlite';
import { CartModule } from './cart/cart.module';
import { EventsModule } from './events/events.module';
import { ReportsModule } from './reports/reports.module';
import { StorageModule } from './storage/storage.module';

@Module({
  imports: [
    // All processes that open the same file share their locks.
    LockModule.forRoot({ backend: sqliteBackend('locks.db') }),
    ScheduleModule.forRoot(),
    StorageModule,
    EventsModule,
    CartModule,
    ReportsModule,
  ],
})
export class AppModule {}
