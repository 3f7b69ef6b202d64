import { freePort } from '../../support/servers/ports';
import { TcpProxy } from '../../support/servers/proxy';
import { untilQueued, useZooKeeper, workerOn } from './support';

const zookeeper = useZooKeeper();

const replace = (from: string, to: string) => (data: Buffer) =>
  Buffer.from(data.toString('latin1').replaceAll(from, to), 'latin1');

it.each(['2147483647', '-999999999'])('the sequence number %s is refused, and its node is deleted', async (number) => {
  const { server } = zookeeper;
  // A real counter needs two billion locks to get there, so the proxy renames the first node of the lock.
  const [real, shown] = ['__WRIT__0000000000', `__WRIT__${number}`];
  const options = { rewrite: replace(shown, real), rewriteReply: replace(real, shown) };
  const proxy = new TcpProxy(server, await freePort(), options);
  await proxy.restore();
  const worker = await workerOn({ connect: `${proxy.host}:${proxy.port}`, sessionTimeout: 30_000 });
  try {
    await expect(worker.ask('acquire', number, {})).rejects.toMatchObject({
      name: 'LockUnavailableError',
      message: expect.stringContaining(`"/nestlock/nestlock:${number}" has reached its maximum. Delete that node`),
    });
    await untilQueued(server, number, 0);
  } finally {
    await worker.close();
    await proxy.close();
  }
});
