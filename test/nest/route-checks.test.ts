// Tests the startup checks of routes: an entity that a pipe loads before its lock, and a redirect without a URL.
import type { PipeTransform, Type } from '@nestjs/common';
import {
  applyDecorators,
  Body,
  Controller,
  Get,
  Inject,
  Injectable,
  Param,
  Query,
  Redirect,
  ValidationPipe,
} from '@nestjs/common';
import { Args } from '@nestjs/graphql';
import { DistributedLock, type DistributedLockOptions, LockConfigError, type LockModuleOptions } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { controllerOf, type Decorator, serveRoute } from './route-support';
import { boot, errorOf, get, lockModule } from './support';

@Injectable()
class Playlists {}

@Injectable()
class LoadingPipe implements PipeTransform {
  constructor(readonly playlists: Playlists) {}

  async transform(id: string) {
    return { id };
  }
}

@Injectable()
class PipeWithToken implements PipeTransform {
  constructor(@Inject(Playlists) readonly playlists: unknown) {}

  async transform(id: string) {
    return { id };
  }
}

const parsingPipe: PipeTransform = { transform: (id: string) => ({ id }) };

function routeWith(Parameter: ParameterDecorator, ...locks: Decorator[]): Type {
  @Controller()
  class Routes {
    @Get(':id')
    @applyDecorators(...locks.toReversed())
    async add(@Parameter playlist: unknown) {
      return playlist;
    }
  }
  return Routes;
}

const start = (controller: Type, options?: Partial<LockModuleOptions>) =>
  boot({ imports: [lockModule(options)], controllers: [controller], providers: [Playlists] });

describe('a key that names an entity', () => {
  const KEY = 'playlist:{playlist.id}';

  it.each<[string, ParameterDecorator]>([
    ['a path parameter with a pipe', Param('id', parsingPipe)],
    ['a path parameter, which a global pipe must replace', Param('id')],
    ['a query parameter whose pipe has a dependency', Query('id', LoadingPipe)],
    ['a property of the body whose pipe injects a token', Body('id', PipeWithToken)],
    ['a GraphQL argument whose pipe has a dependency', Args('id', { type: () => String }, LoadingPipe)],
  ])('is refused for %s', async (_, parameter) => {
    const error = await errorOf(start(routeWith(parameter, DistributedLock(KEY))));

    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toMatch(
      /A pipe of Routes.add produces the parameter "id" .* lock before .* scope: 'handler'/,
    );
  });

  it.each([['p:{0.id}'], ['p:{ playlist?.id }'], ["p:{playlist['id']}"], [['all', 'p:{playlist.owner.id}']]])(
    'is refused as %j',
    async (key) => {
      const error = await errorOf(start(routeWith(Param('id', LoadingPipe), DistributedLock(key))));

      expect(error.message).toContain('A pipe of Routes.add');
    },
  );

  it("gets the advice scope: 'method' if the lock is a transaction", async () => {
    const backend = Object.assign(new TestLockBackend(), { transactional: true });
    const error = await errorOf(start(routeWith(Param('id', LoadingPipe), DistributedLock(KEY)), { backend }));

    expect(error.message).toMatch(/Load the data inside the method\. .* scope: 'method'/);
    await start(routeWith(Param('id', LoadingPipe), DistributedLock(KEY, { scope: 'method' })), { backend });
  });

  it.each<DistributedLockOptions>([
    { scope: 'handler' },
    { scope: 'method' },
    { once: '1d' },
    { permits: 3 },
    { mode: 'shared' },
  ])('is accepted with %j', async (options) => {
    await expect(start(routeWith(Param('id', LoadingPipe), DistributedLock(KEY, options)))).resolves.toBeDefined();
  });

  it('is accepted if another lock is acquired before the pipes', async () => {
    const early = DistributedLock('early:{req.params.id}', { scope: 'request' });

    await expect(start(routeWith(Param('id', LoadingPipe), early, DistributedLock(KEY)))).resolves.toBeDefined();
  });

  it.each<[string, ParameterDecorator, string]>([
    ['all path parameters', Param(), KEY],
    ['the whole body', Body(LoadingPipe), KEY],
    ['a validated property of the body', Body('playlist', ValidationPipe), KEY],
    ['a parsed query parameter', Query('filter', parsingPipe), KEY],
    ['the parameter itself', Param('id', LoadingPipe), 'p:{playlist}'],
    ['an item of a wildcard', Param('id'), 'p:{playlist[0]}'],
    ['the length of a parameter', Param('id'), 'p:{playlist.length}'],
    ['the request', Param('id', LoadingPipe), 'p:{req.user.id}'],
  ])('is not suspected in %s', async (_, parameter, key) => {
    await expect(start(routeWith(parameter, DistributedLock(key)))).resolves.toBeDefined();
  });
});

describe('@Redirect()', () => {
  const handle = () => ({ url: '/chosen' });

  it.each<DistributedLockOptions>([{ once: '1h' }, { onBusy: 'skip' }])(
    'without a URL is refused with %j',
    async (options) => {
      const error = await errorOf(
        start(controllerOf({ handle, decorators: [Redirect(), DistributedLock('k', options)] })),
      );

      expect(error).toBeInstanceOf(LockConfigError);
      expect(error.message).toMatch(/Routes.route would redirect a request to itself .* Pass the URL/);
    },
  );

  it.each<DistributedLockOptions>([{}, { onBusy: () => ({ url: '/busy' }) }])(
    'without a URL works with %j',
    async (options) => {
      const { url } = await serveRoute('express', { handle, decorators: [Redirect(), DistributedLock('k', options)] });

      expect((await get(url).answer).headers.location).toBe('/chosen');
    },
  );

  it('with a URL sends only a skipped request there', async () => {
    const decorators = [Redirect('/home'), DistributedLock('k', { once: '1h' })];
    const { url } = await serveRoute('express', { handle, decorators });

    expect((await get(url).answer).headers.location).toBe('/chosen');
    expect((await get(url).answer).headers.location).toBe('/home');
  });
});
