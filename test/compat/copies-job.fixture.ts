// Runs one job in two applications that share a store. The first argument provides `LockModule`, and the second `@OncePerTick`.
import 'reflect-metadata';
import { subscribe } from 'node:diagnostics_channel';
import { createRequire } from 'node:module';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type * as nestlock from 'nestlock';

export interface JobReport {
  /** The scheduled times of the first three runs, or of the runs before the first error. */
  readonly ticks: readonly number[];
  readonly errors: readonly string[];
}

const load = (file: string) => createRequire(__filename)(file) as typeof nestlock;
const [host, library] = [load(process.argv[2]!), load(process.argv[3]!)];
const ticks: number[] = [];
const fail = (error: unknown): void => void process.send!({ ticks, errors: [String(error)] } satisfies JobReport);

subscribe('nestlock:job', (message) => {
  const { outcome, scheduledAt } = message as nestlock.JobEvent;
  if (outcome === 'succeeded' && ticks.push(scheduledAt) === 3)
    process.send!({ ticks, errors: [] } satisfies JobReport);
});

async function boot(backend: nestlock.LockBackend): Promise<void> {
  @Injectable()
  class Reports {
    @Cron('* * * * * *')
    @library.OncePerTick('report')
    async send(): Promise<void> {}
  }

  @Module({ imports: [ScheduleModule.forRoot(), host.LockModule.forRoot({ backend })], providers: [Reports] })
  class App {}

  const ignore = (): void => undefined;
  await NestFactory.createApplicationContext(App, {
    logger: { log: ignore, warn: ignore, error: fail },
    abortOnError: false,
  });
}

const backend = host.memoryBackend();
Promise.all([boot(backend), boot(backend)]).catch(fail);
