// Runs in a network namespace whose only address is fd00::1. Each argument is a Unix socket that leads to a ZooKeeper server.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { zookeeperBackend } from '../../../lib/backends/zookeeper';
import { LockService } from '../../../lib/core/lock-service';
import { untilPhase } from '../../support/faults/renewal-cycle';
import { untilRenewed } from '../../support/servers/until';

/** Gives a server an IPv6 address. `pause()` stops the replies on its current connections. */
async function relay(path: string) {
  const upstreams: Socket[] = [];
  const server = createServer((client) => {
    const upstream = connect(path);
    for (const socket of [client, upstream]) socket.on('error', () => undefined);
    upstreams.push(client.pipe(upstream));
    upstream.pipe(client);
  });
  await once(server.listen(0, 'fd00::1'), 'listening');
  const pause = (): void => upstreams.forEach((upstream) => upstream.unpipe());
  return { address: `[fd00::1]:${(server.address() as AddressInfo).port}`, pause };
}

async function main(paths: string[]): Promise<void> {
  const servers = await Promise.all(paths.map(relay));
  const backend = zookeeperBackend({
    connect: servers.map(({ address }) => address).join(),
    sessionTimeout: '21s',
    commandTimeout: '30s',
    options: { host_order_deterministic: true },
  });
  const locks = new LockService({ backend });
  const lock = await locks.acquire('k');
  await untilPhase(lock, 0);
  servers[0]!.pause();
  await untilRenewed(lock);
  process.send!({ call: await locks.run('other', () => 'works'), held: lock.held });
}

void main(process.argv.slice(2));
