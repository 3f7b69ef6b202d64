// An instance with sample-app/dispatcher. It records each run in the table "run", and takes its faults from "fault".
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Global, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { DataSource } from 'typeorm';
import { LockModule } from '../../../lib';
import { mysqlBackend } from '../../../lib/backends/sql/mysql';
import { postgresBackend } from '../../../lib/backends/sql/postgres';
import { type DatabaseType, loadSources, ormOptions, type Variant } from './sources';

/** A run with `'hang'` returns early when its signal aborts. A run with `'ignore signal'` hangs until its fault is deleted. */
export type Fault = 'throw' | 'hang' | 'ignore signal';

export interface Settings extends Variant {
  /** Replaces the TypeORM options of the page. */
  readonly orm?: object;
  /** By how many ms the timer's calls of the dispatcher are late, as with a clock that is behind. Default: 0. */
  readonly lag?: number;
  /** In ms. Default: 3 minutes. */
  readonly shutdownTimeout?: number;
}

let runCount = 0;

async function execute(source: DataSource, scheduleId: number, signal: AbortSignal): Promise<void> {
  const readFault = async (): Promise<Fault | undefined> => {
    const [fault] = await source.query(`SELECT kind FROM fault WHERE id = ${scheduleId}`);
    return fault?.kind;
  };
  const id = ++runCount;
  await source.query(`INSERT INTO run (id, pid, schedule) VALUES (${id}, ${process.pid}, ${scheduleId})`);

  for (let fault = await readFault(); fault; fault = await readFault()) {
    if (fault === 'throw') throw new Error('The export failed');
    if (fault === 'hang' && signal.aborted) return;
    await sleep(100);
  }

  await source.query(`UPDATE run SET finished = true WHERE id = ${id} AND pid = ${process.pid}`);
}

function delayTimer(registry: SchedulerRegistry, lag: number): void {
  for (const job of registry.getCronJobs().values()) {
    const fire = job.fireOnTick.bind(job);
    job.fireOnTick = () => sleep(lag).then(fire);
  }
}

async function main(type: DatabaseType, url: string, settings: Settings): Promise<void> {
  const { orm = ormOptions(type), shutdownTimeout = 180_000, lag = 0 } = settings;
  const { Schedule, ScheduleService, DispatcherModule } = await loadSources(type, settings);
  const source = await new DataSource({ type, url, entities: [Schedule], ...orm }).initialize();
  ScheduleService.prototype.execute = ({ id }: { id: number }, signal: AbortSignal) => execute(source, id, signal);

  const createBackend = type === 'mysql' ? mysqlBackend : postgresBackend;
  const backend = createBackend({ pool: source, commandTimeout: '30s' });
  const lockModule = LockModule.forRoot({ backend, ttl: '90s', shutdownTimeout });

  @Global()
  @Module({ providers: [{ provide: DataSource, useValue: source }], exports: [DataSource] })
  class DatabaseModule {}

  @Module({ imports: [DatabaseModule, lockModule, ScheduleModule.forRoot(), DispatcherModule] })
  class AppModule {
    beforeApplicationShutdown(): void {
      process.send!('stopping');
    }
  }

  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
  if (lag > 0) delayTimer(app.get(SchedulerRegistry), lag);
  app.enableShutdownHooks();
  process.send!('ready');
}

process.on('disconnect', () => process.exit());
void main(process.argv[2] as DatabaseType, process.argv[3]!, JSON.parse(process.argv[4]!));
