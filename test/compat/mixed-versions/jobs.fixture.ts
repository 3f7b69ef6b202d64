// Run by jobs.test.ts in a child process: an application with two nightly jobs, with one version of nestlock.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { type LockBackend, LockModule, LockService, OncePerTick } from 'nestlock';
import { mongoBackend } from 'nestlock/mongodb';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { sqliteBackend } from 'nestlock/sqlite';
import { zookeeperBackend } from 'nestlock/zookeeper';
import type { BackendChoice } from '../../support/processes/backend-choice';

export interface JobsSetup {
  readonly choice: BackendChoice;
  readonly prefix: string;
  /** The Unix timestamp to which the schedule's clock is set at boot. */
  readonly time: number;
  readonly hasCatchUp: boolean;
}

const { choice, prefix, time, hasCatchUp } = JSON.parse(process.argv[2]!) as JobsSetup;
const BACKENDS = {
  ...{ redis: redisBackend, zookeeper: zookeeperBackend, postgres: postgresBackend },
  ...{ mysql: mysqlBackend, mongodb: mongoBackend, sqlite: sqliteBackend },
};

const realNow = Date.now;
function setTime(to: number): void {
  const offset = to - realNow();
  Date.now = () => realNow() + offset;
}

/** The runs, as the job's name and the date; the warnings; and the number of calls that have not ended. */
const state = { runs: [] as string[], warnings: [] as string[], pending: 0 };
const note = (name: string): void => void state.runs.push(`${name} ${new Date(Date.now()).toISOString().slice(0, 10)}`);

const Counted: MethodDecorator = (_target, _property, descriptor: PropertyDescriptor) => {
  const method = descriptor.value as () => Promise<void>;
  descriptor.value = function (this: object) {
    state.pending++;
    return method.call(this).finally(() => state.pending--);
  };
};

class Jobs {
  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @Counted
  @OncePerTick('report')
  async report() {
    note('report');
  }

  @Cron('0 3 * * *', { timeZone: 'UTC' })
  @Counted
  @OncePerTick('billing', hasCatchUp ? { catchUp: '6h' } : {})
  async bill() {
    note('billing');
  }
}

const backend = (BACKENDS[choice[0]] as (options: object) => LockBackend)(choice[1]);
@Module({ imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend, prefix })], providers: [Jobs] })
class App {}

async function main() {
  setTime(time);
  const logger = { log() {}, error() {}, warn: (text: string) => state.warnings.push(text) };
  const app = await NestFactory.createApplicationContext(App, { logger, abortOnError: false });
  const commands = {
    /** Sets the clock to a tick, and fires the jobs. A real timer could miss its time on a busy machine. */
    fire(tick: number): void {
      setTime(tick);
      for (const job of app.get(SchedulerRegistry).getCronJobs().values()) void job.fireOnTick();
    },
    state: () => state,
    /** Checks whether the store replies and the locks of both jobs are free. */
    async isFree(): Promise<boolean> {
      const free = (key: string) => app.get(LockService).tryRun(key, () => undefined);
      return Promise.all([free('report'), free('billing')]).then(
        (results) => results.every(({ ran }) => ran),
        () => false,
      );
    },
    close: () => app.close(),
  };
  process.on('disconnect', () => process.exit(1)); // the test process has exited
  process.on('message', ([name, tick]: [keyof typeof commands, number]) => {
    void Promise.resolve(commands[name](tick)).then((value) => process.send!({ value }));
  });
  process.send!({});
  return commands;
}

export type JobsCommands = Awaited<ReturnType<typeof main>>;

void main();
