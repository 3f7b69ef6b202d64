// The options of the ZooKeeper backend, and the nodes that operators and Apache Curator see.
import { once } from 'node:events';
import { zookeeperBackend, type ZooKeeperBackendOptions } from 'nestlock/zookeeper';
import ZooKeeper from 'zookeeper';
import { lockWith, LONG_TIMEOUT, type Questions } from '../program';

const connect = process.env['ZOOKEEPER_URL']!;
const observer = new ZooKeeper({ connect, timeout: 30_000, debug_level: 0 });
const connected = once(observer, 'connect');
observer.init({});

/** A session timeout that outlasts the stalls of a busy machine. */
const LONG_SESSION = { ...LONG_TIMEOUT, sessionTimeout: '40s' } as const;

/** Returns the name of the lock's node while the lock is held, with its UUID and sequence number masked. */
async function nodeOf(path: string, options: Partial<ZooKeeperBackendOptions>, prefix?: string): Promise<unknown> {
  await connected;
  const look = async (): Promise<unknown> => {
    const [node] = await observer.get_children(path, false);
    return node?.replace(/[0-9a-f-]{36}|\d{10}/g, '…');
  };
  return lockWith(
    zookeeperBackend({ ...LONG_SESSION, connect, ...options }),
    look,
    prefix === undefined ? {} : { prefix },
  );
}

export const questions: Questions = {
  'by default': () => nodeOf('/nestlock/nestlock:order:7', {}),
  'with a root and no prefix': () => nodeOf('/locks/app/order:7', { root: '/locks/app' }, ''),
  'with a folder in the address': async () => {
    await connected;
    await observer.create('/folder', '', 0);
    return nodeOf('/folder/nestlock/nestlock:order:7', { connect: `${connect}/folder` });
  },
  "with curator: 'mutex'": () => nodeOf('/mutex/nestlock:order:7', { root: '/mutex', curator: 'mutex' }),
  'with times': () =>
    nodeOf('/times/nestlock:order:7', { root: '/times', sessionTimeout: 50_000, commandTimeout: 60_000 }),
  'with options for the client': () =>
    nodeOf('/client/nestlock:order:7', {
      root: '/client',
      options: { debug_level: 0, host_order_deterministic: true },
    }),
  'with a password': async () => {
    const auth = 'locks:secret';
    const answer = await lockWith(zookeeperBackend({ ...LONG_SESSION, connect, root: '/secret', auth }));
    const others = await lockWith(zookeeperBackend({ ...LONG_SESSION, connect, root: '/secret' })).catch(
      ({ name }: Error) => name,
    );
    return [answer, others];
  },
};
