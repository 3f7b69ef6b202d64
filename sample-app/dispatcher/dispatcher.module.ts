import { Module } from '@nestjs/common';
import { ScheduleDispatcher } from './schedule.dispatcher.js';
import { ScheduleService } from './schedule.service.js';

/** Needs `TypeOrmModule` with the entity `Schedule`, `LockModule` and `ScheduleModule` in the root module. */
@Module({ providers: [ScheduleService, ScheduleDispatcher], exports: [ScheduleService] })
export class DispatcherModule {}
