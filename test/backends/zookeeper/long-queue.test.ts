import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import ZooKeeper from 'zookeeper';
import type { ZooKeeperServer } from '../../support/servers/zookeeper';
import { untilQueued, operatorOn, serviceOn, SESSION, sessionsOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();
const { ZOO_EPHEMERAL_SEQUENTIAL } = ZooKeeper.constants;
const PIECE = 16 * 1_024;

/** Starts a proxy that simulates a slow network by splitting the server's replies into chunks. Returns the proxy's address. */
async function slowProxyTo(server: ZooKeeperServer): Promise<string> {
  const way = createServer((client) => {
    const upstream = connect(server.port, server.host);
    const end = (): void => void (client.destroy(), upstream.destroy());
    client.on('error', end).on('close', end);
    upstream.on('error', end).on('close', end);
    client.pipe(upstream);
    let last: Promise<unknown> = Promise.resolve();
    upstream.on('data', (data: Buffer) => {
      for (let i = 0; i < data.length; i += PIECE) {
        last = last.then(() => client.write(data.subarray(i, i + PIECE))).then(() => sleep(i > 0 ? 2 : 0));
      }
    });
  });
  await once(way.unref().listen(0, server.host), 'listening');
  return `${server.host}:${(way.address() as AddressInfo).port}`;
}

/** Sends the requests 100 at a time, because a client's session ends if the server has too many requests to answer at once. */
async function inBatches(requests: readonly (() => Promise<unknown>)[]): Promise<void> {
  for (let i = 0; i < requests.length; i += 100)
    await Promise.all(requests.slice(i, i + 100).map((request) => request()));
}

it('a queue whose list arrives in many pieces does not end the session', async () => {
  const { server } = zookeeper;
  const locks = await serviceOn({ connect: await slowProxyTo(server), commandTimeout: '10s', sessionTimeout: 30_000 });
  await locks.run('k', () => undefined);
  const held = await locks.acquire('j');
  const [session] = await sessionsOn(server);
  const operator = await operatorOn(server);
  const name = `/nestlock/nestlock:k/_c_${'a'.repeat(400)}-__WRIT__`;
  await inBatches(Array.from({ length: 2_000 }, () => () => operator.create(name, '', ZOO_EPHEMERAL_SEQUENTIAL)));
  const waiting = locks.acquire('k');
  const nodes = await untilQueued(server, 'k', 2_001);
  await sleep(SESSION); // long enough for the whole list of children to arrive
  expect(await sessionsOn(server)).toContain(session);
  expect(held.held).toBe(true);
  await held.release();
  await inBatches(nodes.slice(0, -1).map((node) => () => operator.delete_(node, -1)));
  await (await waiting).release();
});
