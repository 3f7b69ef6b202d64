import type dns from 'node:dns/promises';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Addresses } from '../../../lib/backends/zookeeper/addresses';
import { resolveZooKeeperOptions } from '../../../lib/backends/zookeeper/options';
import { FakeClock } from '../../../lib/testing';
import { untilPhase } from '../../support/faults/renewal-cycle';
import { until, untilRenewed } from '../../support/servers/until';
import { untilQueued, proxyOf, serviceOn, useZooKeeper } from './support';

const mockLookup = jest.fn();
jest.mock('node:dns/promises', () => {
  const real = jest.requireActual<typeof dns>('node:dns/promises');
  return { ...real, lookup: (...args: Parameters<typeof real.lookup>) => mockLookup(...args) ?? real.lookup(...args) };
});

const zookeeper = useZooKeeper();

afterEach(() => void mockLookup.mockReset());

it('a failing name server costs no lock and no place in the queue', async () => {
  const { server } = zookeeper;
  const proxy = await proxyOf(server);
  const service = await serviceOn({ connect: `localhost:${proxy.port}`, sessionTimeout: 10_000 });
  const held = await service.acquire('a');
  const other = await serviceOn(server.connectString);
  const theirs = await other.acquire('b');
  const waiting = service.acquire('b');
  await untilQueued(server, 'b', 2);
  mockLookup.mockImplementation(() => Promise.reject(new Error('getaddrinfo EAI_AGAIN localhost')));
  proxy.cut();
  await proxy.restore();
  await until('the connection', () => service.run('c', () => true).catch(() => false));
  expect(held.held).toBe(true);
  await theirs.release();
  await (await waiting).release();
  await held.release();
});

it.each([false, true])('a silent server is skipped; in the given order: %s', async (isOrdered) => {
  const silent = createServer();
  await once(silent.listen(0, '127.0.0.1'), 'listening');
  const { port } = silent.address() as AddressInfo;
  const connect = `127.0.0.1:${port},${zookeeper.server.connectString}`;
  const options = { host_order_deterministic: isOrdered };
  // The backend must skip the silent server within `commandTimeout`. The driver alone would wait two thirds of the session timeout.
  const service = await serviceOn({ connect, sessionTimeout: 20_000, commandTimeout: '10s', options });
  expect(await service.run('k', () => 'done')).toBe('done');
  silent.close();
});

it('while no server can be reached, connections are not retried without a pause', async () => {
  mockLookup.mockImplementation(() => Promise.resolve([{ address: '127.0.0.1', family: 4 }]));
  const service = await serviceOn({ connect: 'nowhere:1', sessionTimeout: 4_000, commandTimeout: '2s' });
  await expect(service.acquire('k')).rejects.toThrow('There was no connection to ZooKeeper within 2000 ms');
  expect(mockLookup.mock.calls.length).toBeLessThan(20);
});

it('a slow name server only delays the connection', async () => {
  mockLookup.mockImplementation(() => sleep(2_500, [{ address: '127.0.0.1', family: 4 }]));
  const service = await serviceOn({ connect: `slow:${zookeeper.server.port}`, commandTimeout: '30s' });
  expect(await service.run('k', () => 'done')).toBe('done');
});

it('a lookup is not repeated while it is in progress', async () => {
  mockLookup.mockReturnValueOnce(Promise.resolve([{ address: '127.0.0.1', family: 4 }]));
  mockLookup.mockReturnValue(new Promise(() => undefined));
  const service = await serviceOn({ connect: 'nowhere:1', commandTimeout: '2s' });
  await expect(service.acquire('k')).rejects.toThrow('There was no connection to ZooKeeper');
  expect(mockLookup.mock.calls.length).toBeLessThanOrEqual(2);
});

it('a name that never resolves does not block the other servers', async () => {
  mockLookup.mockImplementation((host) => (host === 'stuck' ? new Promise(() => undefined) : undefined));
  const service = await serviceOn(`stuck,${zookeeper.server.connectString}`);
  expect(await service.run('k', () => 'done')).toBe('done');
});

it('a session moves from a silent server to a server whose address has changed', async () => {
  const { server } = zookeeper;
  const proxy = await proxyOf(server);
  let address = '127.0.0.2'; // the server does not listen here
  mockLookup.mockImplementation((host) => (host === 'moved' ? Promise.resolve([{ address, family: 4 }]) : undefined));
  const connect = `${proxy.connectString},moved:${server.port}`;
  const service = await serviceOn(
    { connect, sessionTimeout: 21_000, options: { host_order_deterministic: true } },
    { ttl: '30s' },
  );
  const lock = await service.acquire('k');
  await untilPhase(lock, 0);
  address = server.host;
  proxy.drop('both');
  await untilRenewed(lock);
  expect(lock.held).toBe(true);
  await lock.release();
});

it('a session leaves a silent server without waiting for the name server', async () => {
  const { server } = zookeeper;
  const proxy = await proxyOf(server);
  mockLookup.mockImplementation((host) => (host === 'other' ? Promise.resolve([{ address: server.host }]) : undefined));
  const settings = resolveZooKeeperOptions(`${proxy.connectString},other:${server.port}`);
  const addresses = new Addresses({ ...settings, options: { host_order_deterministic: true } }, new FakeClock());
  await addresses.nextRound();
  expect(addresses.next()).toBe(proxy.connectString);
  proxy.drop('both');
  // The fake clock never ends the wait for this lookup. The second move must still know the address of the slow name.
  mockLookup.mockImplementation((host) => (host === 'other' ? new Promise(() => undefined) : undefined));
  for (let move = 0; move < 2; move++) await addresses.selectResponsive(30_000);
  expect(addresses.next()).toBe(server.connectString);
});

it('a name that no longer resolves is forgotten, unless no name resolves', async () => {
  const addresses = new Addresses(resolveZooKeeperOptions('a,b'), new FakeClock());
  const counts = [];
  for (const names of ['ab', '', 'a']) {
    mockLookup.mockImplementation((host: string) =>
      names.includes(host) ? Promise.resolve([{ address: host }]) : Promise.reject(new Error('ENOTFOUND')),
    );
    await addresses.nextRound();
    counts.push(addresses.count);
  }
  expect(counts).toEqual([2, 2, 1]);
});
