import { Controller, Get, Injectable, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { APP_INTERCEPTOR, ApplicationConfig } from '@nestjs/core';
import { DistributedLock, LockInterceptor, LockModule, LockService, memoryBackend } from 'nestlock';
import { attachLocks } from 'nestlock/testing';
import { from, of, raceWith } from 'rxjs';
import { boot, gate, lockModule, log, serve, withBackend } from './support';

const globalsOf = async (parts: Parameters<typeof boot>[0]) =>
  (await boot(parts)).get(ApplicationConfig).getGlobalInterceptors();

it('the global interceptor is registered once, before those of the application', async () => {
  const own: NestInterceptor = { intercept: (_, next) => next.handle() };
  const imports = [withBackend().locks, withBackend({ instance: 'b' }).locks];
  expect(await globalsOf({ imports, providers: [{ provide: APP_INTERCEPTOR, useValue: own }] })).toEqual([
    expect.any(LockInterceptor),
    own,
  ]);
});

it('globalInterceptor: false registers none, also from a factory', async () => {
  const useFactory = async () => ({ backend: memoryBackend(), globalInterceptor: false });
  const imports = [
    LockModule.forRootAsync({ useFactory }),
    withBackend({ instance: 'b', globalInterceptor: false }).locks,
  ];
  expect(await globalsOf({ imports })).toEqual([]);
});

it('globalInterceptor must be a boolean', () => {
  expect(() => lockModule({ globalInterceptor: 'no' as never })).toThrow('Expected "globalInterceptor" to be');
});

@Controller()
class Routes {
  constructor(private readonly locks: LockService) {}

  /** Defines a locked class at request time, as a lazy-loaded module does. */
  @Get('lazy')
  async lazy() {
    const { locks } = this;
    class Late {
      @DistributedLock('host:{req.method}')
      async keys() {
        return locks.current()?.keys;
      }
    }
    return attachLocks(new Late(), locks).keys();
  }

  @Get('explicit')
  @UseInterceptors(LockInterceptor)
  async explicit() {
    return this.lazy();
  }
}

it('a {req.…} key works in a class that an unlocked handler loads', async () => {
  const { url } = await serve({ imports: [withBackend().locks], controllers: [Routes] });
  expect(await (await fetch(`${url}/lazy`)).json()).toEqual(['host:GET']);
});

it('with globalInterceptor: false, a {req.…} key needs the interceptor, and its error says so', async () => {
  const { url } = await serve({ imports: [withBackend({ globalInterceptor: false }).locks], controllers: [Routes] });
  expect(await (await fetch(`${url}/explicit`)).json()).toEqual(['host:GET']);
  expect((await fetch(`${url}/lazy`)).status).toBe(500);
  expect(log.errors.join()).toContain('add @UseInterceptors(LockInterceptor)');
});

it('an unlocked handler that times out does not leave the lock of its Observable held for the ttl', async () => {
  const [started, end] = [gate(), gate()];
  @Injectable()
  class Feed {
    @DistributedLock('k')
    async open() {
      started.open();
      await end.passed;
      return of('value');
    }
  }
  const timedOut = () => from(started.passed.then(() => Promise.reject(new Error('timeout'))));
  @Controller()
  class Feeds {
    constructor(private readonly feed: Feed) {}

    @Get()
    @UseInterceptors({ intercept: (_, next) => next.handle().pipe(raceWith(timedOut())) } satisfies NestInterceptor)
    get() {
      return this.feed.open();
    }
  }
  const { app, url } = await serve({
    imports: [withBackend({ ttl: '1h' }).locks],
    controllers: [Feeds],
    providers: [Feed],
  });
  expect((await fetch(url)).status).toBe(500);
  end.open();
  await expect(app.get(LockService).run('k', () => 'acquired')).resolves.toBe('acquired');
});
