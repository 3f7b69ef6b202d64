import { Injectable, Logger, type OnModuleDestroy } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LockService } from 'nestlock';
import { mergeMap, Subject } from 'rxjs';
import { DataSource, LessThanOrEqual } from 'typeorm';
import { nextRun } from './next-run.js';
import { Schedule } from './schedule.entity.js';
import { ScheduleService } from './schedule.service.js';

/** The number of concurrent runs in each instance. Keep it below the size of your connection pool. */
const CONCURRENCY = 5;

/** Whether to repeat a run that throws, crashes or is aborted. If so, `ScheduleService.execute` must be idempotent. */
const REPEAT_FAILED_RUNS = false;

/**
 * Runs the schedules that are due. Every instance runs the dispatcher, so do not add `@OncePerTick`: the row's lock
 * and its conditional update let only one instance start a run.
 */
@Injectable()
export class ScheduleDispatcher implements OnModuleDestroy {
  private readonly logger = new Logger(ScheduleDispatcher.name);
  private readonly pendingIds = new Set<number>();
  private readonly queue = new Subject<number>();
  private readonly workers = this.queue.pipe(mergeMap((id) => this.runLocked(id), CONCURRENCY)).subscribe();

  constructor(
    private readonly dataSource: DataSource,
    private readonly locks: LockService,
    private readonly schedules: ScheduleService,
  ) {}

  /** Queues the due rows without waiting for their runs, so that a slow run does not delay the next tick. */
  @Cron('*/10 * * * * *', { timeZone: 'UTC' })
  async dispatch(): Promise<void> {
    const due = await this.dataSource.manager.find(Schedule, {
      select: { id: true },
      where: { nextRunAt: LessThanOrEqual(new Date()) },
      order: { nextRunAt: 'ASC' },
    });

    for (const { id } of due) {
      if (this.pendingIds.has(id)) continue;
      this.pendingIds.add(id);
      this.queue.next(id);
    }
  }

  onModuleDestroy(): void {
    this.workers.unsubscribe(); // the queued rows stay due for other instances
  }

  private async runLocked(id: number): Promise<void> {
    try {
      // While another instance is running this schedule, the row stays due.
      await this.locks.tryRun(`schedule:${id}`, (lock) => this.runIfDue(id, lock.signal), { maxHold: '1h' });
    } catch (error) {
      this.logger.error(`Schedule ${id} failed`, error instanceof Error ? error.stack : error);
    } finally {
      this.pendingIds.delete(id);
    }
  }

  private async runIfDue(id: number, signal: AbortSignal): Promise<void> {
    const { manager } = this.dataSource;
    const stillDue = { id, nextRunAt: LessThanOrEqual(new Date()) };
    const schedule = await manager.findOneBy(Schedule, stillDue);
    if (!schedule) return; // deleted, rescheduled, or run by another instance

    const nextRunAt = nextRun(schedule.cron, schedule.timeZone);

    // The condition keeps this update from overwriting a concurrent edit.
    const advance = () => manager.update(Schedule, stillDue, { nextRunAt });

    if (REPEAT_FAILED_RUNS) {
      await this.schedules.execute(schedule, signal);
      signal.throwIfAborted(); // execute() may have returned early, at a shutdown or after maxHold
      await advance();
    } else {
      const { affected } = await advance();
      if (affected === 0) return;
      await this.schedules.execute(schedule, signal);
    }
  }
}
