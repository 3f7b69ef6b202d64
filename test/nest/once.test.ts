import { Controller, Get, Injectable, Scope } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { DistributedLock, LockConfigError, LockModule, LockService } from 'nestlock';
import { of } from 'rxjs';
import { MOVE_WHOLE_KEY } from '../../lib/core/runtime/manual';
import { boot, errorOf, gate, log, moduleOf, serve, settle, SpyBackend, thrownBy, until, withBackend } from './support';

interface Event {
  readonly id: string;
}

@Injectable()
class Webhook {
  handled: string[] = [];
  next = gate();

  constructor(readonly locks: LockService) {}

  @DistributedLock('webhook:{event.id}', { once: '1d' })
  async receive(event: Event): Promise<string | undefined> {
    this.handled.push(event.id);
    await this.next.passed;
    if (event.id === 'bad' && this.handled.length === 1) throw new RangeError('the first time');
    return `shipped ${event.id}`;
  }

  @DistributedLock('stream', { once: '1d' })
  async streams(): Promise<unknown> {
    return of(1);
  }
}

class Special extends Webhook {
  @DistributedLock('webhook:{event.id}', { once: '1d' })
  override async receive(event: Event): Promise<string | undefined> {
    return `${await super.receive(event)}, by hand`;
  }
}

async function webhook<T extends Webhook>(type: new (locks: LockService) => T): Promise<T> {
  const { locks } = withBackend();
  return (await boot({ imports: [locks], providers: [type] })).get(type);
}

test('a method with "once" is not run again, and its repeated calls resolve with undefined', async () => {
  const service = await webhook(Webhook);
  const calls = [service.receive({ id: '7' }), service.receive({ id: '7' })];
  await until(() => service.handled.length === 1);
  await settle();
  service.next.open();
  await expect(Promise.all(calls)).resolves.toEqual(['shipped 7', undefined]);
  await expect(service.receive({ id: '7' })).resolves.toBeUndefined();
  await expect(service.receive({ id: '8' })).resolves.toBe('shipped 8');
  expect(service.handled).toEqual(['7', '8']);
});

test('the log says once for each key how to do the work again, and that works', async () => {
  const service = await webhook(Webhook);
  service.next.open();
  for (const id of ['7', '7', '7', '8', '8']) await service.receive({ id });
  const skipped = (key: string): string => `Webhook.receive was skipped: it was done before, for "${key}".`;
  const again = (key: string): string =>
    ` To do it again, first call locks.forget("${key}"). Or give the CLI the application's store and table ` +
    `(see node_modules/nestlock/docs/guide/command.md), and run: nestlock forget "${key}"`;
  expect(log.messages.filter((message) => message.includes('skipped'))).toEqual([
    skipped('webhook:7') + again('webhook:7'),
    `debug: ${skipped('webhook:7')}`,
    skipped('webhook:8') + again('webhook:8'),
  ]);
  await service.locks.forget('webhook:7');
  await expect(service.receive({ id: '7' })).resolves.toBe('shipped 7');
});

test('the command that the log names has the prefix of the application', async () => {
  const { locks } = withBackend({ prefix: 'shop:' });
  const service = (await boot({ imports: [locks], providers: [Webhook] })).get(Webhook);
  service.next.open();
  for (const id of ['7', '7']) await service.receive({ id });
  expect(log.messages.at(-1)).toMatch(/and run: nestlock forget --prefix="shop:" "webhook:7"$/);
});

test('what has failed is run again', async () => {
  const service = await webhook(Webhook);
  service.next.open();
  await expect(service.receive({ id: 'bad' })).rejects.toThrow('the first time');
  await expect(service.receive({ id: 'bad' })).resolves.toBe('shipped bad');
});

test('an override and the method that it calls are one piece of work', async () => {
  const service = await webhook(Special);
  service.next.open();
  await expect(service.receive({ id: '7' })).resolves.toBe('shipped 7, by hand');
  await expect(service.receive({ id: '7' })).resolves.toBeUndefined();
});

test('"once" accepts the default values of "mode" and "permits"', async () => {
  @Injectable()
  class Job {
    @DistributedLock('job', { once: '12h', mode: 'exclusive', permits: undefined })
    async run(): Promise<string | undefined> {
      return 'done';
    }
  }
  const job = (await boot({ imports: [withBackend().locks], providers: [Job] })).get(Job);
  expect(await job.run()).toBe('done');
});

test.each(['handler', 'request'] as const)(
  'a scheduled route answers 503 at shutdown, with scope %p',
  async (scope) => {
    @Controller()
    class Reports {
      @Get()
      @Cron('0 3 * * *')
      @DistributedLock('report', { onBusy: 'skip', minHold: 0, scope })
      async send(): Promise<void> {}
    }
    const { app, url } = await serve({ imports: [withBackend().locks], controllers: [Reports] });
    await app.get(LockService).close();
    expect((await fetch(url)).status).toBe(503);
  },
);

test('a scheduled job that waits when the application shuts down ends without an error, any other call with one', async () => {
  @Injectable()
  class Jobs {
    @Cron('0 3 * * *')
    @DistributedLock('report', { once: '12h', waitTimeout: Infinity })
    async once(): Promise<void> {}

    @Cron('0 3 * * *')
    @DistributedLock('report', { onBusy: 'skip', waitTimeout: Infinity })
    async skip(): Promise<void> {}

    @Cron('0 3 * * *')
    @DistributedLock('report', { waitTimeout: Infinity })
    async always(): Promise<void> {}

    @DistributedLock(() => 'report', { once: '12h', waitTimeout: Infinity })
    async webhook(): Promise<void> {}
  }
  const { locks, backend } = withBackend();
  const app = await boot({ imports: [locks], providers: [Jobs] });
  const other = new LockService({ backend });
  const lock = await other.acquire('report');
  const jobs = app.get(Jobs);
  const all = Promise.allSettled([jobs.once(), jobs.skip(), jobs.always(), jobs.webhook()]);
  await settle();
  await app.close();
  expect((await all).map((result) => (result.status === 'rejected' ? (result.reason as Error).name : 'quiet'))).toEqual(
    [...['quiet', 'quiet'], ...['LockNotReadyError', 'LockNotReadyError']],
  );
  await lock.release();
});

test('"once" is refused where it could not be kept', async () => {
  const decorate = (key: string | string[], options: object) =>
    thrownBy(() => {
      class Broken {
        @DistributedLock(key, options)
        async method(): Promise<void> {}
      }
      return Broken;
    });
  for (const [key, options] of [
    ['k', { once: '1' }],
    ['k', { once: '43200' }],
    ['k', { once: '1M' }],
    ['k', { once: '1d', mode: 'shared' }],
    ['k', { once: '1d', permits: 3 }],
    ['k', { once: '1d', returns: 'observable' }],
    [['a', 'b'], { once: '1d' }],
  ] as const)
    expect(decorate(key as string, options)).toMatchObject({
      constructor: LockConfigError,
      message: expect.stringContaining('"once"'),
    });
  await expect((await webhook(Webhook)).streams()).rejects.toThrow('cannot be used with "once"');
});

test('an application whose backend remembers nothing fails the boot, with an error that names the methods with "once"', async () => {
  @Injectable({ scope: Scope.REQUEST })
  class Jobs {
    @DistributedLock(() => 'nightly', { once: '12h' })
    async nightly(): Promise<void> {}
    @DistributedLock('hourly')
    async hourly(): Promise<void> {}
    @DistributedLock('elsewhere', { once: '12h', instance: 'other' })
    async elsewhere(): Promise<void> {}
  }
  const forgetful = LockModule.forRoot({ backend: new SpyBackend() });
  const other = withBackend({ instance: 'other', prefix: 'other:' }).locks;
  const providers = [Webhook, Jobs];
  const error = await errorOf(boot({ imports: [forgetful, other, moduleOf({ providers })], providers }));

  const mistakes = ['Webhook.receive', 'Webhook.streams', 'Jobs.nightly'].map(
    (where, i) =>
      `${i + 1}. The option "once" of ${where} cannot be used with the backend "spy", which cannot record completed work. ` +
      `Use Redis, MongoDB, SQLite, or a SQL backend with the strategy 'lease' or 'transaction'. ${MOVE_WHOLE_KEY}`,
  );
  expect(error).toBeInstanceOf(LockConfigError);
  expect(error.message.split('\n')).toEqual(['Found 3 mistakes in the lock decorators:', ...mistakes]);
});
