import { Injectable, Logger } from '@nestjs/common';
import { DataSource } from 'typeorm';
import { nextRun } from './next-run.js';
import { Schedule } from './schedule.entity.js';

@Injectable()
export class ScheduleService {
  private readonly logger = new Logger(ScheduleService.name);

  constructor(private readonly dataSource: DataSource) {}

  async create(cron: string, timeZone: string): Promise<Schedule> {
    const nextRunAt = nextRun(cron, timeZone);
    return this.dataSource.manager.save(Schedule, { cron, timeZone, nextRunAt });
  }

  async reschedule(id: number, cron: string, timeZone: string): Promise<void> {
    const nextRunAt = nextRun(cron, timeZone);
    await this.dataSource.manager.update(Schedule, id, { cron, timeZone, nextRunAt });
  }

  /**
   * Does the work of one run. Replace the body with your own work, and stop when `signal` aborts.
   * `schedule.nextRunAt` is the time for which this run was scheduled.
   */
  async execute(schedule: Schedule, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    this.logger.log(`Running schedule ${schedule.id} for ${schedule.nextRunAt.toISOString()}`);
  }
}
