// Tests that a skipped route with `@Res()` or `@Next()` gets the same answer as a route that returns its result.
import { Header, HttpCode, Next, Redirect, Res, UseInterceptors } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import type { ServerResponse } from 'node:http';
import { map, tap } from 'rxjs';
import { controllerOf, type Decorator, serveControllers, serveRoute, writing } from './route-support';
import { get, log, piping, PLATFORMS, until } from './support';

const PARAMETERS = {
  returned: () => undefined,
  res: Res(),
  next: Next(),
  passthrough: Res({ passthrough: true }),
};

const envelope = piping((results) => results.pipe(map((data) => ({ data }))));

const answering = (value: unknown): Decorator => DistributedLock('busy', { waitTimeout: 0, onBusy: () => value });

const skipping = (): Decorator => DistributedLock('busy', { onBusy: 'skip' });

/** Each case has a name, the decorators of the route, and the expected answer. */
const CASES: [string, () => Decorator[], object][] = [
  ['once', () => [HttpCode(204), DistributedLock(() => 'done', { once: '1h' })], { status: 204, text: '' }],
  ["onBusy: 'skip'", () => [skipping()], { status: 200, text: '' }],
  ['its second lock', () => [DistributedLock('free'), skipping()], { status: 200, text: '' }],
  ["scope: 'request'", () => [DistributedLock('busy', { onBusy: 'skip', scope: 'request' })], { status: 200 }],
  ["scope: 'method'", () => [DistributedLock('busy', { onBusy: 'skip', scope: 'method' })], { status: 200 }],
  ['onBusy with a string', () => [answering('sold out')], { status: 200, text: 'sold out' }],
  ['onBusy with a number', () => [answering(404)], { status: 200, text: '404' }],
  ['onBusy with an interceptor', () => [UseInterceptors(envelope), answering(0)], { text: '{"data":0}' }],
  ['onBusy with @Header()', () => [Header('Location', '/queue'), skipping()], { location: '/queue' }],
  ['onBusy with @Redirect()', () => [Redirect('/busy', 303), skipping()], { status: 303, location: '/busy' }],
];

describe.each(PLATFORMS)('on %s', (platform) => {
  /** Sends a request, and fails instead of waiting if the server never answers. */
  async function answerOf(url: string, responses: readonly ServerResponse[]) {
    const position = responses.length;
    const { answer } = get(url);
    await until(() => responses[position]?.writableEnded, `the answer of ${url}`);

    const { status, text, headers } = await answer;
    return { status, text, type: headers['content-type'], location: headers.location };
  }

  it.each(CASES)('a route that is skipped by %s answers as it would without @Res()', async (_, decorate, expected) => {
    const handle = jest.fn();
    const controllers = Object.entries(PARAMETERS).map(([path, parameter]) =>
      controllerOf({ handle, parameter, decorators: decorate() }, path),
    );
    const { url, backend, locks, responses } = await serveControllers(platform, controllers);
    await backend.holdElsewhere('busy');
    await locks.once('done', () => undefined, { remember: '1h' });

    const returned = await answerOf(`${url}/returned`, responses);
    expect(returned).toMatchObject(expected);
    expect(await answerOf(`${url}/res`, responses)).toEqual(returned);
    expect(await answerOf(`${url}/next`, responses)).toEqual(returned);
    expect(await answerOf(`${url}/passthrough`, responses)).toEqual(returned);
    expect(handle).not.toHaveBeenCalled();
    expect(log.errors).toEqual([]);
  });

  it('a route that is not skipped answers by itself, also after it has returned', async () => {
    const pending: ServerResponse[] = [];
    const route = { ...writing((response) => pending.push(response)), decorators: [skipping()] };
    const { url, untilFree } = await serveRoute(platform, route);

    const client = get(url);
    await until(() => pending.length > 0);
    await untilFree('busy');
    expect(pending[0]!.headersSent).toBe(false);

    pending[0]!.end('later');
    expect(await client.answer).toMatchObject({ status: 200, text: 'later' });
  });

  it('a skipped route that an interceptor has answered is not answered again', async () => {
    const answer = (): void => void responses[0]!.end('queued');
    const answerInstead = piping((results) => results.pipe(tap(answer)));
    const decorators = [UseInterceptors(answerInstead), answering('sold out')];
    const { app, url, backend, responses } = await serveRoute(platform, { ...writing(jest.fn()), decorators });
    const reply = jest.spyOn(app.getHttpAdapter(), 'reply');
    await backend.holdElsewhere('busy');

    expect(await answerOf(url, responses)).toMatchObject({ status: 200, text: 'queued' });
    expect(reply).not.toHaveBeenCalled();
  });

  it('a skipped route does not block the shutdown', async () => {
    const route = { ...writing(jest.fn()), decorators: [skipping()] };
    const { app, url, backend } = await serveRoute(platform, route);
    await backend.holdElsewhere('busy');
    const client = get(url);
    await until(() => backend.asked('busy').length > 0);

    const onClosed = jest.fn();
    void app.close().then(onClosed);
    await until(() => onClosed.mock.calls.length > 0, 'the end of the shutdown');
    expect(await client.answer).toMatchObject({ status: 200 });
  });
});
