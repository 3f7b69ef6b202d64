// The module's `maxHold`, and the warning for a long hold, with Nest's decorators.
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLock, Leader, type Lock, LockModule, type LockModuleOptions, LockService } from 'nestlock';
import { memoryBackend, OncePerTick } from 'nestlock';
import { FakeClock } from 'nestlock/testing';
import { boot, errorOf, gate, log, until } from './support';

/** Boots an instance whose methods hang until `finish` is called. */
async function start(options: Partial<LockModuleOptions> = {}, clock = new FakeClock()) {
  const finish = gate();
  const seen: Record<string, Lock> = {};

  @Injectable()
  class Accounts {
    constructor(private readonly locks: LockService) {}

    @DistributedLock('sync:{id}', { waitTimeout: 0, label: 'custom' })
    async pull(id: string) {
      seen[id] = this.locks.current()!;
      await finish.passed;
    }

    @OncePerTick('report', { period: '1h' })
    async report() {
      seen['job'] = this.locks.current()!;
      await finish.passed;
    }

    @Leader('relay')
    async relay(lock: Lock) {
      seen['leader'] = lock;
    }
  }

  const locks = LockModule.forRoot({ backend: memoryBackend({ clock }), ...options });
  const accounts = (await boot({ imports: [locks], providers: [Accounts] })).get(Accounts);
  return { accounts, clock, seen, finish: finish.open };
}

it("the module's maxHold ends the locks of a method and a job, but not of a leader", async () => {
  const { accounts, clock, seen, finish } = await start({ maxHold: '5m' });
  const calls = Promise.allSettled([accounts.pull('7'), accounts.report()]);
  await until(() => Object.keys(seen).length === 3);

  await clock.advance(300_000);

  expect([seen['7']!.held, seen['job']!.held, seen['leader']!.held]).toEqual([false, false, true]);
  finish();
  await calls;
});

it('the warning for a long hold names the key and the method', async () => {
  const { accounts, clock, seen, finish } = await start();
  const hung = accounts.pull('7');
  await until(() => seen['7']);

  await clock.advance(60_000);
  await errorOf(accounts.pull('7'));

  expect(log.warnings).toEqual([expect.stringContaining('"nestlock:sync:7" has been held for 60 s by Accounts.pull')]);
  finish();
  await hung;
});

it('a hung job is logged when it keeps a local caller out, but not while another instance stands by', async () => {
  const clock = new FakeClock();
  const backend = memoryBackend({ clock });
  const [started, finish] = [gate(), gate()];

  @Injectable()
  class Outbox {
    @Cron('* * * * * *', { disabled: true })
    @OncePerTick('outbox')
    async relay() {
      started.open();
      await finish.passed;
    }
  }
  const app = await boot({ imports: [LockModule.forRoot({ backend }), ScheduleModule.forRoot()], providers: [Outbox] });
  const hung = app.get(Outbox).relay();
  await started.passed;

  const other = new LockService({ backend });
  const standby = other.run('outbox', () => undefined, { waitTimeout: Infinity });
  await clock.advance(120_000);
  expect(log.warnings).toEqual([]);

  await app.get(LockService).tryRun('outbox', () => undefined);
  expect(log.warnings).toEqual([expect.stringContaining('has been held for 120 s by Outbox.relay')]);
  finish.open();
  await Promise.all([hung, standby]);
});
