// Nest waits for open requests and for jobs with `waitForCompletion`, even after `shutdownTimeout`.
import { Controller, Get, type INestApplication, Injectable, UseInterceptors } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLock, LockModule, LockService, memoryBackend, OncePerTick } from 'nestlock';
import { FakeClock } from 'nestlock/testing';
import { concatMap, dematerialize, materialize } from 'rxjs';
import { boot, gate, get, piping, serve, until } from './support';

/** Longer than the defaults of `shutdownTimeout` and `ttl` together, in ms. */
const LONG_WORK = 100_000;

/** Returns a step of the application's work that lasts until the test opens `end`. */
function step() {
  const start = gate();
  const end = gate();
  const run = async (): Promise<void> => {
    start.open();
    await end.passed;
  };
  return { started: start.passed, end, run };
}

function deployment() {
  const clock = new FakeClock();
  const backend = memoryBackend({ clock });
  const other = new LockService({ backend });
  const isFree = async (): Promise<boolean> => (await other.tryRun('export', () => undefined)).ran;

  /** Begins the shutdown, and lets `shutdownTimeout` and the ttl pass. */
  async function shutDown(app: INestApplication) {
    const drain = jest.spyOn(app.get(LockService), 'drain');
    const closed = app.close();
    await until(() => drain.mock.calls.length > 0);
    await clock.advance(LONG_WORK);
    return { closed };
  }
  return { clock, locks: LockModule.forRoot({ backend }), isFree, shutDown };
}

it.each(['LockModule', 'ScheduleModule'])('a job keeps its lock until it ends, with %s first', async (first) => {
  const { locks, isFree, shutDown } = deployment();
  const work = step();
  @Injectable()
  class ExportJob {
    @Cron('* * * * * *', { waitForCompletion: true })
    @OncePerTick('export')
    async run(): Promise<void> {
      await work.run();
    }
  }
  const imports = [locks, ScheduleModule.forRoot()];
  if (first === 'ScheduleModule') imports.reverse();
  const app = await boot({ imports, providers: [ExportJob] });
  await work.started;

  const { closed } = await shutDown(app);
  const wasFree = await isFree();
  work.end.open();
  await closed;
  expect([wasFree, await isFree()]).toEqual([false, true]);
});

describe.each([undefined, 'request'] as const)('a handler with the scope %s', (scope) => {
  it.each(['method', 'interceptor'])('keeps its lock to the end, if shutdownTimeout passes in the %s', async (slow) => {
    const { clock, locks, isFree, shutDown } = deployment();
    const method = step();
    const commitOrRollback = step();
    const transaction = piping((result) =>
      result.pipe(
        materialize(),
        concatMap((outcome) => commitOrRollback.run().then(() => outcome)),
        dematerialize(),
      ),
    );
    @Controller()
    class Exports {
      @Get()
      @UseInterceptors(transaction)
      @DistributedLock('export', { scope })
      async run(): Promise<void> {
        await method.run();
      }
    }
    const { app, url } = await serve({ imports: [locks], controllers: [Exports] });
    const { answer } = get(url);
    await method.started;
    if (slow === 'interceptor') {
      method.end.open();
      await commitOrRollback.started;
    }

    const { closed } = await shutDown(app);
    method.end.open();
    await commitOrRollback.started;
    await clock.advance(LONG_WORK);
    const wasFree = await isFree();

    commitOrRollback.end.open();
    const { status } = await answer;
    await closed;
    expect([wasFree, await isFree()]).toEqual([false, true]);
    expect(status).toBe(500);
  });
});
