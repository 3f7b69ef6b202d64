// An instance with the dispatcher of dynamic-jobs.md. It records each run in the table "run", and takes its faults from "fault".
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { DataSource } from 'typeorm';
import { LockModule } from '../../../lib';
import { postgresBackend } from '../../../lib/backends/sql/postgres';
import { loadPage } from './page';

async function execute(source: DataSource, scheduleId: number, signal: AbortSignal): Promise<void> {
  const readFault = async () => {
    const [fault] = await source.query('SELECT kind FROM fault WHERE id = $1', [scheduleId]);
    return fault?.kind;
  };
  const insert = 'INSERT INTO run (schedule, pid) VALUES ($1, $2) RETURNING id';
  const [{ id }] = await source.query(insert, [scheduleId, process.pid]);

  if ((await readFault()) === 'throw') throw new Error('The export failed');
  while ((await readFault()) === 'hang') await sleep(100, undefined, { signal });

  await source.query('UPDATE run SET finished = true WHERE id = $1', [id]);
}

async function main(url: string, replace: Record<string, string>): Promise<void> {
  const { Schedule, ScheduleService, ScheduleDispatcher } = await loadPage({ '*/10 *': '* *', ...replace });
  const source = await new DataSource({ type: 'postgres', url, entities: [Schedule] }).initialize();
  ScheduleService.prototype.execute = ({ id }: { id: number }, signal: AbortSignal) => execute(source, id, signal);

  const backend = postgresBackend({ pool: source, commandTimeout: '30s' });
  @Module({
    imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend, ttl: '90s', shutdownTimeout: '3m' })],
    providers: [{ provide: DataSource, useValue: source }, ScheduleService, ScheduleDispatcher],
  })
  class AppModule {
    beforeApplicationShutdown(): void {
      process.send!('stopping');
    }
  }

  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
  app.enableShutdownHooks();
  process.send!('ready');
}

process.on('disconnect', () => process.exit());
void main(process.argv[2]!, JSON.parse(process.argv[3]!));
