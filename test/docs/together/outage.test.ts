import { startProxy, type TcpProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { type Instance, postgres, startInstance } from './instance';

let proxy: TcpProxy;

beforeAll(async () => {
  proxy = await startProxy(postgres);
});
afterEach(() => proxy.restore());
afterAll(() => proxy?.close());

/** Starts two instances, and cuts the second off from the database. Returns the second instance. */
async function startAndDisconnect(globalInterceptor: boolean): Promise<Instance> {
  // The first instance migrates, because a busy machine can exceed the second instance's short timeout.
  await startInstance({ globalInterceptor });
  const instance = await startInstance({ globalInterceptor, url: proxy.url, commandTimeout: '1s' });
  await untilReady(instance);
  proxy.cut();
  return instance;
}

const untilReady = ({ request }: Instance) =>
  until('the readiness check passes', async () => (await request('GET', '/health/ready')) === 200);

it('with the global interceptor, a route that calls a job with period responds with 503', async () => {
  const { request } = await startAndDisconnect(true);
  expect(await request('POST', '/sync')).toBe(503);
});

it('with globalInterceptor: false, that route responds with 503 only if it has LockInterceptor', async () => {
  const { request } = await startAndDisconnect(false);

  const withoutInterceptor = request('POST', '/sync');
  withoutInterceptor.catch(() => undefined); // avoids a second error if the test fails earlier
  expect(await request('POST', '/sync-with-interceptor')).toBe(503);
  expect(await request('GET', '/health/ready')).toBe(503);

  await proxy.restore();
  expect(await withoutInterceptor).toBe(201);
});

it('an instance is not ready during an outage, and sells again afterwards', async () => {
  const instance = await startAndDisconnect(true);
  expect(await instance.request('GET', '/health/ready')).toBe(503);

  await proxy.restore();
  await untilReady(instance);

  await until('a checkout succeeds', async () => (await instance.request('POST', '/checkout/tea')) === 201);
  expect(await postgres.query('SELECT stock FROM product')).toEqual([{ stock: 2 }]);
});
