// Tests that work which an interceptor has accepted with an early response still runs, while a timeout cancels its wait.
import { Controller, Get, HttpCode, type NestInterceptor, RequestTimeoutException } from '@nestjs/common';
import { UseInterceptors } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestlock';
import { firstValueFrom, from, mergeMap, of, raceWith } from 'rxjs';
import { contended, get, type Platform, PLATFORMS, serve, settle, until, withBackend } from './support';

/** Wraps each response. `firstValueFrom` unsubscribes before the inner interceptors complete. */
const envelope: NestInterceptor = {
  async intercept(_, next) {
    const data: unknown = await firstValueFrom(next.handle());
    return of({ data });
  },
};

/** Starts the method in the background, and responds with a job number. */
const accept: NestInterceptor = {
  async intercept(_, next) {
    await settle(); // stores the job
    next.handle().subscribe({ error: () => undefined });
    return of('job-1');
  },
};

/** Creates an interceptor that times out as soon as the method waits for its lock. */
function timeoutWith(respond: (response: { status(code: number): unknown }) => unknown): NestInterceptor {
  return {
    intercept(context, next) {
      const timeout = from(contended('nestlock:k'));
      const fallback = timeout.pipe(mergeMap(async () => respond(context.switchToHttp().getResponse())));
      return next.handle().pipe(raceWith(fallback));
    },
  };
}

/** Serves a route whose lock another process holds. */
async function serveBusyRoute(platform: Platform, interceptor: NestInterceptor) {
  const work = jest.fn();

  @Controller()
  class Imports {
    @Get()
    @HttpCode(202)
    @UseInterceptors(interceptor)
    @DistributedLock('k', { scope: 'method' })
    async start(): Promise<void> {
      work();
    }
  }

  const { backend, locks } = withBackend({ waitTimeout: '10m' });
  const release = await backend.holdElsewhere('k');
  const { app, url } = await serve(
    { imports: [locks], controllers: [Imports] },
    { platform, prepare: (app) => app.useGlobalInterceptors(envelope) },
  );
  return { url, work, release, locks: app.get(LockService) };
}

describe.each(PLATFORMS)('on %s, behind an interceptor with firstValueFrom', (platform) => {
  it('work that was accepted with 202 runs when its lock is free', async () => {
    const { url, work, release } = await serveBusyRoute(platform, accept);
    expect(await get(url).answer).toMatchObject({ status: 202, text: '{"data":"job-1"}' });
    expect(work).not.toHaveBeenCalled();

    await release();
    await until(() => work.mock.calls.length > 0);
  });

  const failing = timeoutWith(() => {
    throw new RequestTimeoutException();
  });

  const responding = timeoutWith((response) => {
    response.status(408);
    return 'too slow';
  });

  it.each([
    ['an error', failing],
    ['an error status and a value', responding],
  ])('a timeout with %s cancels the wait', async (_, interceptor) => {
    const { url, work, release, locks } = await serveBusyRoute(platform, interceptor);
    expect(await get(url).answer).toMatchObject({ status: 408 });

    await release();
    await locks.run('k', () => undefined); // follows any call that still waits
    expect(work).not.toHaveBeenCalled();
  });
});
