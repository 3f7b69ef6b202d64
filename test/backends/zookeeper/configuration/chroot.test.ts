import { until } from '../../../support/servers/until';
import { startZooKeeper, type ZooKeeperServer } from '../../../support/servers/zookeeper';
import { Inspector } from './inspector';
import { bootWith, withLocks } from './support';

let server: ZooKeeperServer;
let inspector: Inspector;

beforeAll(async () => {
  server = await startZooKeeper();
  inspector = await Inspector.open(server.connectString);
});
afterAll(async () => {
  inspector?.close();
  await server?.stop();
});

describe('a path (chroot) behind the addresses', () => {
  test('that does not exist fails the boot, makes locks unavailable, and both errors say why', async () => {
    // The errors must be reported without waiting for this long `commandTimeout`.
    const target = { connect: `${server.connectString}/missing`, commandTimeout: '1m' };
    const boot = bootWith(target);
    await expect(boot).rejects.toThrow(
      /^ZooKeeper cannot be used: .* Check that the path \(chroot\) after the addresses exists/,
    );
    await expect(boot).rejects.toMatchObject({ name: 'LockConfigError' });
    await withLocks(target, async (locks) => {
      const claim = locks.acquire('a');
      await expect(claim).rejects.toThrow(/could not be acquired: .* Check that the path \(chroot\) .* exists/);
      await expect(claim).rejects.toMatchObject({ name: 'LockUnavailableError' });
    });
    expect(await inspector.children('/')).not.toContain('missing');
  });

  test('that is created later is used without a restart', async () => {
    await withLocks({ connect: `${server.connectString}/later`, sessionTimeout: '2s' }, async (locks) => {
      await expect(locks.acquire('a')).rejects.toMatchObject({ name: 'LockUnavailableError' });
      await inspector.create('/later');
      const lock = await until('a lock', () => locks.acquire('a'));
      expect(lock.held).toBe(true);
      await lock.release();
    });
  });

  test('that exists contains all nodes', async () => {
    await inspector.create('/app');
    expect(await bootWith(`${server.connectString}/app`)).toEqual([]);
    await withLocks(`${server.connectString}/app`, async (locks) => {
      const lock = await locks.acquire('a');
      expect(await inspector.children('/app')).toEqual(['nestlock']);
      expect(await inspector.children('/app/nestlock')).toEqual(['%sessions', 'a']);
      expect(await inspector.children('/app/nestlock/a')).toHaveLength(1);
      await lock.release();
      expect(await inspector.children('/app/nestlock/a')).toEqual([]);
    });
  });
});

describe('the root', () => {
  test.each([
    ['/', '/a'],
    ['/locks', '/locks/a'],
    ['/deep/down/below/größe', '/deep/down/below/größe/a'],
  ])('%s contains the locks', async (root, path) => {
    await withLocks({ connect: server.connectString, root }, async (locks) => {
      const lock = await locks.acquire('a', { label: 'night shift' });
      const [name] = await inspector.children(path);
      expect(await inspector.data(`${path}/${name}`)).toBe('night shift');
      expect(await inspector.children(root)).toContain('%sessions');
      await lock.release();
      expect(await inspector.children(path)).toEqual([]);
    });
  });

  test('may exist already, with other nodes in it', async () => {
    await inspector.create('/shared');
    await inspector.create('/shared/b');
    await withLocks({ connect: server.connectString, root: '/shared' }, async (locks) => {
      await (await locks.acquire('a')).release();
      await (await locks.acquire('b')).release();
    });
  });
});

describe('keys', () => {
  const KEYS: Record<string, string> = {
    'a slash': 'order/7',
    'nothing but slashes': '//',
    'a dot': '.',
    'two dots': '..',
    'a percent sign': '100%',
    'what looks like an encoded slash': 'order%2F7',
    'the name of the sessions': '%sessions',
    'control characters': '\0 \u0001 \t \n \u001f \u007f \u009f',
    'letters of other scripts': 'größe 日本 שלום',
    'an emoji': '🎫👩‍👩‍👧',
    'private and non-characters': '\ue000\uf8ff\ufff0\ufffd\uffff\u{10ffff}',
    'what a name of ours ends with': '-__WRIT__0000000001',
    'as many characters as there may be': '\ue000'.repeat(1_024),
  };

  test.each(Object.keys(KEYS))('with %s exclude other callers', async (what) => {
    const key = KEYS[what]!;
    await withLocks(server.connectString, async (locks) => {
      const lock = await locks.acquire(key);
      await withLocks(server.connectString, async (others) => {
        expect(await others.tryAcquire(key)).toBeNull();
        await lock.release();
        await (await others.acquire(key)).release();
      });
    });
  });

  test('of all these kinds can be held at the same time', async () => {
    await withLocks(server.connectString, async (locks) => {
      const lock = await locks.acquire(Object.values(KEYS), { label: '🎫'.repeat(128) });
      expect(lock.held).toBe(true);
      await lock.release();
    });
  });
});
