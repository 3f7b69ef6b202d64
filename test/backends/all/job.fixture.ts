// An application with scheduled jobs. `jobs.test.ts` starts it in its own process, and in child processes that it kills.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval } from '@nestjs/schedule';
import { LockModule, LockService, OncePerTick } from '../../../lib';
import { type BackendChoice, makeBackend } from '../../support/processes/backend-choice';

export interface JobSetup {
  readonly choice: BackendChoice;
  readonly prefix: string;
  readonly ttl: number;
  readonly takeover: boolean;
}

type Work = () => unknown;

/** Starts an instance without a scheduler: the test fires the ticks, so that a busy machine cannot move them. */
export async function startInstance({ choice, prefix, ttl, takeover }: JobSetup) {
  class Jobs {
    @Cron('*/10 * * * * *')
    @OncePerTick('cron', { takeover })
    async cron(work: Work): Promise<boolean | undefined> {
      await work();
      return true;
    }

    @Interval(2_000)
    @OncePerTick('interval')
    async interval(): Promise<boolean | undefined> {
      return true;
    }
  }
  const backend = makeBackend(choice);
  @Module({ imports: [LockModule.forRoot({ backend, prefix, ttl })], providers: [Jobs] })
  class App {}
  const app = await NestFactory.createApplicationContext(App, { logger: false, abortOnError: false }).catch(
    async (error: unknown) => {
      await backend.close?.(); // Nest does not close an application whose boot has failed
      throw error;
    },
  );
  return { app, jobs: app.get(Jobs), locks: app.get(LockService) };
}

/**
 * Runs the cron job once with the clock set to `time`, and sends "ended" to the parent process. If `hangs` is set, the job sends "started"
 * instead and never finishes.
 */
async function main([setup, time, hangs]: [JobSetup, number, boolean]): Promise<void> {
  const { jobs } = await startInstance(setup);
  process.on('disconnect', () => process.exit(1)); // keeps the process alive until the test process exits
  Date.now = () => time;
  if (await jobs.cron(() => hangs && new Promise(() => process.send!('started')))) process.send!('ended');
}

if (require.main === module) void main(JSON.parse(process.argv[2]!) as Parameters<typeof main>[0]);
