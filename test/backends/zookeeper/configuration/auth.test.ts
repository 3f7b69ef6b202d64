import type { ZooKeeperBackendOptions } from 'nestlock/zookeeper';
import { startZooKeeper, type ZooKeeperServer } from '../../../support/servers/zookeeper';
import { Inspector } from './inspector';
import { bootWith, withLocks } from './support';

const ADA = 'ada:right';

let server: ZooKeeperServer;
let ada: Inspector;
let nobody: Inspector;
const options = (root: string, auth?: string): ZooKeeperBackendOptions => ({
  connect: server.connectString,
  commandTimeout: '1m', // the errors must come without waiting for this timeout
  root,
  ...(auth === undefined ? {} : { auth }),
});

beforeAll(async () => {
  server = await startZooKeeper();
  [ada, nobody] = await Promise.all([Inspector.open(server.connectString, ADA), Inspector.open(server.connectString)]);
});
afterAll(async () => {
  ada?.close();
  nobody?.close();
  await server?.stop();
});

describe('a root that belongs to a user', () => {
  beforeAll(() => ada.createOwned('/owned'));

  test.each([
    ['no user', undefined],
    ['a wrong password', 'ada:wr0ng'],
    ['another user', 'bob:right'],
  ])('fails the boot and makes locks unavailable for others, and both errors say what to do: %s', async (_, auth) => {
    const boot = bootWith(options('/owned', auth));
    await expect(boot).rejects.toThrow(
      /^ZooKeeper cannot be used: .*The ACL of this node does not allow it: check "auth"\. Choose another "root" only if the node belongs to another application\.$/,
    );
    await expect(boot).rejects.toMatchObject({ name: 'LockConfigError' });
    await expect(boot).rejects.not.toThrow(/wr0ng|right/);
    await withLocks(options('/owned', auth), async (locks) => {
      const claim = locks.acquire('a');
      await expect(claim).rejects.toThrow(
        /could not be acquired: .*check "auth"\. Choose another "root" only if the node belongs to another application\.$/,
      );
      await expect(claim).rejects.toMatchObject({ name: 'LockUnavailableError' });
    });
  });

  test('lets its owner boot without a warning, and use locks', async () => {
    expect(await bootWith(options('/owned', ADA))).toEqual([]);
    await withLocks(options('/owned', ADA), async (locks) => {
      await (await locks.acquire('a')).release();
    });
  });
});

test('nodes that are made with "auth" can be used by that user only', async () => {
  await withLocks(options('/new/root', ADA), async (locks) => {
    const lock = await locks.acquire('a');
    const [name] = await ada.children('/new/root/a');
    for (const path of ['/new/root', '/new/root/a', '/new/root/%sessions']) {
      await expect(nobody.children(path)).rejects.toThrow('not authenticated');
      await expect(nobody.create(`${path}/x`, true)).rejects.toThrow('not authenticated');
      await expect(nobody.data(path)).rejects.toThrow('not authenticated');
    }
    await expect(nobody.remove(`/new/root/a/${name}`)).rejects.toThrow('not authenticated');
    expect(lock.held).toBe(true);
    await lock.release();
    // Only the root is restricted to its user. Its parent nodes stay open to everybody.
    expect(await nobody.children('/new')).toEqual(['root']);
    await withLocks(options('/new/root', ADA), async (others) => {
      await (await others.acquire('a')).release();
    });
    await withLocks(options('/new/root'), async (others) => {
      await expect(others.acquire('a')).rejects.toMatchObject({ name: 'LockUnavailableError' });
    });
  });
});

test('nodes that are made without "auth" can be used by everybody', async () => {
  await withLocks(options('/open'), async (locks) => {
    const lock = await locks.acquire('a');
    await withLocks(options('/open', ADA), async (others) => {
      expect(await others.tryAcquire('a')).toBeNull();
      await lock.release();
      await (await others.acquire('a')).release();
    });
  });
});

test('a lock whose node belongs to another user is unavailable, but others are not', async () => {
  await withLocks(options('/mixed'), async (locks) => {
    await (await locks.acquire('a')).release();
    await ada.createOwned('/mixed/b');
    const claim = locks.acquire('b');
    await expect(claim).rejects.toThrow(/could not be acquired: .*The ACL of this node does not allow it/);
    await expect(claim).rejects.toMatchObject({ name: 'LockUnavailableError' });
    await (await locks.acquire('a')).release();
  });
});
