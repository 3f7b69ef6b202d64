import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockService } from 'nestlock';
import { firstValueFrom } from 'rxjs';
import { backends } from '../../demo/shop/backends';
import { ChildProcesses } from '../../demo/fleet/child-processes';
import { LiveModule } from '../../demo/live/live.module';
import { LiveService } from '../../demo/live/live.service';
import { STORE_NAMES } from '../../demo/live/open-lock-store';
import { EXCERPTS } from '../../demo/live/page/code-excerpts';
import { HTML } from '../../demo/live/page/html';
import { ShopComparison } from '../../demo/live/shop-comparison';
import { readSettings } from '../../demo/shop/settings';
import { openShop } from './shop';

// Raise the response timeout to an hour, so that a stalled test machine cannot cause a missing response. The tests do not need the
// timeout, because the stub instances always respond or disconnect.
jest.mock('../../demo/live/buyer-failures', () => ({
  ...jest.requireActual<object>('../../demo/live/buyer-failures'),
  RESPONSE_TIMEOUT: 3_600_000,
}));

test('a page that connects again while the app closes gets no stream, which would keep the server open', async () => {
  const live = new LiveService(readSettings({}));
  await expect(firstValueFrom(live.views)).resolves.toHaveProperty('data');
  await live.onModuleDestroy();
  await expect(firstValueFrom(live.views, { defaultValue: 'ended' })).resolves.toBe('ended');
});

describe('the code on the page', () => {
  it('shows the ticket sale and the cron job', () => {
    expect(HTML).toMatch(/async buy\(.*Promise&lt;Sale>.*@Cron\(.*async run\(/s);
  });

  it.each(EXCERPTS)('is a complete method of $file, with all its decorators', ({ file, lines }) => {
    const source = readFileSync(join(__dirname, '../../sample-app/src', file), 'utf8');
    expect(source.replace(/^ {2}/gm, '')).toContain(`*/\n${lines.join('\n')}\n}`);
  });
});

/** Serves the live page and the manual, without starting the shop instances. */
async function serve(service: Partial<LiveService>): Promise<INestApplication> {
  const module = await Test.createTestingModule({ imports: [LiveModule.forRoot(readSettings({}))] })
    .overrideProvider(LiveService)
    .useValue(service)
    .compile();
  const app = module.createNestApplication();
  await app.listen(0, '127.0.0.1');
  return app;
}

describe('a wrong address', () => {
  const BROWSER_ACCEPT = 'text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8';
  let app: INestApplication;
  let url: string;

  beforeAll(async () => {
    app = await serve({});
    url = await app.getUrl();
  });
  afterAll(() => app.close());

  async function request(path: string, accept: string, method = 'GET') {
    const response = await fetch(url + path, { method, headers: { accept }, redirect: 'manual' });
    return { status: response.status, headers: response.headers, text: await response.text() };
  }

  it.each(['/missing', '/docs/guide/cron.md/?a=1', '/live/rush', '//other.example/', '/100%', '/manual/100%'])(
    'shows a browser a page that links to the manual and the demo: %s',
    async (path) => {
      const { status, headers, text } = await request(path, BROWSER_ACCEPT);

      expect([status, headers.get('content-type')]).toEqual([404, 'text/html; charset=utf-8']);
      expect(headers.get('content-security-policy')).toContain("default-src 'none'");
      expect(headers.get('vary')).toBe('Accept');
      expect(text).toContain('<h1>Page not found</h1>');
      expect(text).toContain('href="/manual/docs/README.md"');
      expect(text).toContain('href="/"');
    },
  );

  it('is shown as text', async () => {
    const { text } = await request(`/${encodeURIComponent('"><img>&amp;')}`, BROWSER_ACCEPT);

    expect(text).toContain('<code>/&quot;&gt;&lt;img&gt;&amp;amp;</code>');
    expect(text).not.toContain('<img>');
  });

  it.each([
    ['POST', '/live/missing', '*/*', 404],
    ['GET', '/missing', '*/*', 404],
    ['GET', '/missing', 'application/json, text/html;q=0.1', 404],
    ['GET', '/live/missing', 'text/event-stream', 404],
    ['GET', '/manual/100%', '*/*', 400],
  ])('is a JSON error for %s %s that accepts %s', async (method, path, accept, statusCode) => {
    const { status, text } = await request(path, accept, method);

    expect(status).toBe(statusCode);
    expect(JSON.parse(text)).toMatchObject({ statusCode });
  });
});

describe.each(['crash', 'rush'])('POST /live/%s', (action) => {
  const rush = jest.fn();
  let app: INestApplication;
  let url: string;

  beforeAll(async () => {
    app = await serve({ rush });
    url = await app.getUrl();
  });
  afterAll(() => app.close());

  async function post(headers: Record<string, string>) {
    rush.mockClear();
    const response = await fetch(`${url}/live/${action}`, { method: 'POST', headers });
    await response.text();
    return { status: response.status, calls: rush.mock.calls.length };
  }

  it.each<Record<string, string>>([
    { origin: 'https://other.example', 'sec-fetch-site': 'cross-site' },
    { origin: 'http://127.0.0.1:1', 'sec-fetch-site': 'same-site' },
    { origin: 'http://other.example' },
    { origin: 'null' },
  ])('is rejected from another origin: %j', async (headers) => {
    expect(await post(headers)).toEqual({ status: 403, calls: 0 });
  });

  it('is accepted from the page, also behind a proxy, and from curl', async () => {
    const proxied = { origin: 'https://proxy.example', 'sec-fetch-site': 'same-origin' };
    const accepted: Record<string, string>[] = [{ origin: url }, proxied, {}];
    for (const headers of accepted) expect(await post(headers)).toEqual({ status: 202, calls: 1 });
  });

  it('does not block a link from another origin to the page', async () => {
    const response = await fetch(url, { headers: { 'sec-fetch-site': 'cross-site' } });
    expect(await response.text()).toBe(HTML);
  });
});

describe('the view of the shops', () => {
  const RESPONSES = {
    soldOut: { statusCode: 409, code: 'SOLD_OUT' },
    timeout: { statusCode: 423, code: 'LOCK_TIMEOUT' },
    unavailable: { statusCode: 503, code: 'LOCK_UNAVAILABLE', message: 'hunter2' },
  };
  type Reply = keyof typeof RESPONSES | 'disconnect';

  let replyTo: (buyer: string) => Reply;
  let shops: ShopComparison;
  let lockedEnv: NodeJS.ProcessEnv;

  /** An HTTP server that stands in for all shop instances. For the instances without locks, it always responds with "sold out". */
  const stub = createServer((request, response) => {
    request.once('data', (body: Buffer) => {
      const { buyer } = JSON.parse(body.toString()) as { buyer: string };
      const reply = request.url!.startsWith('/on/') ? replyTo(buyer) : 'soldOut';
      if (reply === 'disconnect') request.socket.destroy();
      else response.writeHead(RESPONSES[reply].statusCode).end(JSON.stringify(RESPONSES[reply]));
    });
  });

  beforeAll(() => once(stub.listen(0, '127.0.0.1'), 'listening'));
  afterAll(() => stub.close().closeAllConnections());

  beforeEach(async () => {
    const url = `http://127.0.0.1:${(stub.address() as AddressInfo).port}`;
    jest.spyOn(ChildProcesses.prototype, 'ended').mockReturnValue(new Promise(() => {}));
    jest.spyOn(ChildProcesses.prototype, 'start').mockImplementation(async (_, { env = {} } = {}) => {
      if (env['LOCKING'] === 'on') lockedEnv = env;
      return `${url}/${env['LOCKING']}`;
    });
    shops = new ShopComparison();
    await shops.start(
      readSettings({ LOCK_BACKEND: 'redis', LOCK_URL: url.replace('http://', 'redis://ada:hunter2@') }),
    );
  });

  afterEach(async () => {
    await shops.close();
    jest.restoreAllMocks();
  });

  it('names the store, but not its URL', () => {
    expect(shops.view().store).toBe('Redis');
    expect(JSON.stringify(shops.view())).not.toMatch(/hunter2|redis:/);
    expect(['memory', ...Object.keys(STORE_NAMES)]).toEqual(Object.keys(backends));
  });

  it('counts and explains timeouts and other failures, until the next sale', async () => {
    const replies: Record<string, Reply> = {
      'buyer-7': 'timeout',
      'buyer-8': 'timeout',
      'buyer-100': 'unavailable',
      'buyer-200': 'disconnect',
    };
    replyTo = (buyer) => replies[buyer] ?? 'soldOut';
    await shops.rush();
    expect(shops.view().without.failures).toEqual([]);
    expect(shops.view().with.failures).toEqual([
      expect.stringMatching(
        /^2 buyers timed out after waiting 60 s for the lock \(HTTP 423\)\. The sale never started/,
      ),
      expect.stringMatching(/^1 buyer received an error response/),
      expect.stringMatching(/^1 buyer received no response/),
    ]);
    expect(JSON.stringify(shops.view())).not.toContain('hunter2');
    replyTo = () => 'soldOut';
    await shops.rush();
    expect(shops.view().with.failures).toEqual([]);
  });

  it.each([
    ['disconnect', /^4 buyers received no response/, 296],
    ['unavailable', /^12 buyers received an error response/, 288],
  ] as const)('accounts for all 300 buyers if every instance fails (%s)', async (reply, failure, unsent) => {
    replyTo = () => reply;
    await shops.rush();
    expect(shops.view().with.failures).toEqual([
      expect.stringMatching(failure),
      expect.stringMatching(`^${unsent} buyers could not be served`),
    ]);
  });

  it('has instances that respond with 423 before the buyers stop waiting', () => {
    const actual = jest.requireActual<{ RESPONSE_TIMEOUT: number }>('../../demo/live/buyer-failures');
    const { lockWaitTimeout } = readSettings(lockedEnv);
    expect(lockWaitTimeout).toMatch(/^\d+ms$/);
    expect(parseInt(lockWaitTimeout)).toBeLessThan(actual.RESPONSE_TIMEOUT);
  });
});

test('LOCK_WAIT_TIMEOUT limits the wait of a buyer', async () => {
  const shop = await openShop({ env: { LOCK_WAIT_TIMEOUT: '10ms' } });
  try {
    const lock = await shop.apps[0]!.get(LockService).acquire('event:concert');
    const { status } = await shop.send('POST', '/events/concert/tickets', { body: { buyer: 'ada', seats: 1 } });
    await lock.release();
    expect(status).toBe(423);
  } finally {
    await shop.close();
  }
});
