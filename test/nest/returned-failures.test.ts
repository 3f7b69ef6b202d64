// Tests that "once" records no success if the final result of a route is a failure, and records every other result.
import { ApolloDriver } from '@nestjs/apollo';
import { type NestInterceptor, Res, UseInterceptors } from '@nestjs/common';
import { Context, GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { DistributedLock } from 'nestlock';
import { concatMap, map } from 'rxjs';
import { rawOf, type RouteOptions, serveRoute } from './route-support';
import { get, lockModule, piping, PLATFORMS, serve } from './support';

const failed = (): Response => new Response('down', { status: 503 });
const mapping = (change: (result: any) => unknown): NestInterceptor => piping(map(change));

type Program = [title: string, handle: RouteOptions['handle'], interceptor?: NestInterceptor];

const FAILURES: Program[] = [
  ['a Response with status 503', failed],
  ['a Response with status 400 and no body', () => new Response(null, { status: 400 })],
  ['Response.error()', () => Response.error()],
  ['an Error', () => new Error('The carrier is down')],
  ['a failed Response that an interceptor wraps', failed, mapping((data) => ({ data }))],
  ['a failed Response that an interceptor creates', () => 'down', mapping(failed)],
  ['a failed Response in the promise of an operator', failed, mapping(async (result) => result)],
];

const SUCCESSES: Program[] = [
  ['a Response with status 200', () => new Response('up')],
  ['a Response that redirects', () => new Response(null, { status: 399 })],
  ["the method's own object around a failed Response", () => ({ notification: failed() })],
  ['a failed Response that an interceptor replaces', failed, mapping(({ status }) => ({ status }))],
  [
    'a failed Response that an interceptor reads',
    failed,
    piping(concatMap(async (data: any) => ({ data, text: await data.text() }))),
  ],
];

describe.each(PLATFORMS)('on %s', (platform) => {
  /** Sends the same request twice, and returns how often the method has run. */
  async function countRuns(route: RouteOptions, interceptor?: NestInterceptor): Promise<number> {
    const handle = jest.fn(route.handle);
    const decorators = [UseInterceptors(...(interceptor ? [interceptor] : [])), DistributedLock('k', { once: '1h' })];
    const { url, untilFree } = await serveRoute(platform, { ...route, handle, decorators });

    await get(url).answer;
    await untilFree();
    await get(url).answer;
    return handle.mock.calls.length;
  }

  it.each(FAILURES)('the request runs again after %s', async (...[, handle, interceptor]) => {
    expect(await countRuns({ handle }, interceptor)).toBe(2);
  });

  it.each(SUCCESSES)('the request is skipped after %s', async (...[, handle, interceptor]) => {
    expect(await countRuns({ handle }, interceptor)).toBe(1);
  });

  it('the result of a route with @Res() does not count, because Nest does not send it', async () => {
    const handle: RouteOptions['handle'] = (reply) => {
      rawOf(reply).end('charged');
      return failed();
    };

    expect(await countRuns({ handle, parameter: Res() })).toBe(1);
  });
});

it('a resolver runs again after it has returned an Error', async () => {
  const charge = jest.fn().mockReturnValueOnce(new Error('The bank is down')).mockReturnValue('charged');
  @Resolver()
  class Payments {
    @Query(() => String, { nullable: true })
    @DistributedLock('charge', { once: '1h' })
    async charge(@Context() _context: unknown) {
      return charge();
    }
  }
  const graphql = GraphQLModule.forRoot({ driver: ApolloDriver, autoSchemaFile: true });
  const { url } = await serve({ imports: [lockModule(), graphql], providers: [Payments] });

  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"query":"{ charge }"}' };
  for (let attempt = 0; attempt < 3; attempt++) await fetch(`${url}/graphql`, init);
  expect(charge).toHaveBeenCalledTimes(2);
});
