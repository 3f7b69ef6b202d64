import { resolveRedisOptions } from '../../../../lib/backends/redis/connection/options';
import { resolveZooKeeperOptions } from '../../../../lib/backends/zookeeper/options';
import { LockConfigError } from '../../../../lib/core/errors';

const S1 = { host: 's1', port: 26_379 };
const S2 = { host: 's2', port: 26_380 };

test.each([
  ['redis://cache?keyPrefix=shop:', { url: 'redis://cache?keyPrefix=shop:', sentinels: undefined, grace: undefined }],
  ['redis://cache/2?grace=30s', { url: 'redis://cache/2', sentinels: undefined, grace: 30_000 }],
  ['/run/redis.sock?db=2&grace=1m', { url: '/run/redis.sock?db=2', grace: 60_000 }],
  ['redis://s1?sentinel=main', { url: 'redis://s1', sentinels: [S1], name: 'main' }],
  [
    'valkeys://me:p%40,ss@s1,s2:26380/2?keyPrefix=shop:&sentinel=main&sentinelPassword=x&grace=30s',
    {
      url: 'rediss://me:p%40,ss@s1/2?keyPrefix=shop%3A&sentinelPassword=x',
      ...{ sentinels: [S1, S2], name: 'main', grace: 30_000 },
    },
  ],
  ['redis://[::1]:7,s1?sentinel=main', { sentinels: [{ host: '::1', port: 7 }, S1] }],
])('redisBackend understands %s', (url, settings) => {
  expect(resolveRedisOptions(url)).toMatchObject(settings);
});

test('an option counts more than the same in the URL', () => {
  expect(resolveRedisOptions({ url: 'redis://cache?grace=30s', grace: '1m' }).grace).toBe(60_000);
  expect(resolveZooKeeperOptions({ connect: 'zk1?root=/shop', root: '/other' }).root).toBe('/other');
});

test('zookeeperBackend understands options behind the addresses', () => {
  const url = 'zk://zk1,zk2:3000/app?root=/shop&auth=me:s3cret&curator=mutex&sessionTimeout=20s&commandTimeout=1s';
  expect(resolveZooKeeperOptions(url)).toMatchObject({
    ...{ connect: 'zk1,zk2:3000/app', chroot: '/app', root: '/shop', auth: 'me:s3cret' },
    ...{ recipe: { name: 'mutex' }, sessionTimeout: 20_000, commandTimeout: 1_000 },
  });
});

test.each([
  [resolveRedisOptions, 'redis://me:s3cret@s1,s2', /several hosts\. For Sentinel, add .*\?sentinel=mymaster/],
  [resolveRedisOptions, 'redis://me:s3cret@s1,?sentinel=main', /has no host|no valid host/],
  [resolveRedisOptions, 'redis://me:s3cret@s1?sentinel=', /"sentinel" to be a non-empty string, got ""/],
  [resolveRedisOptions, 'redis://me:s3cret@s1?sentinels=main', /"sentinels" of the URL.* Did you mean "sentinel"\?/],
  [resolveRedisOptions, 'redis://me:s3cret@s1?master=main', /"master" of the URL.* Known: sentinel, grace\.$/],
  [resolveRedisOptions, 'redis://me:s3cret@s1?grace=30', /"grace" to have an unambiguous unit, got "30"/],
  [resolveRedisOptions, 'redis://me:s3cret@s1?gracePeriod=30s', /"gracePeriod" of the URL.* Known: sentinel, grace\.$/],
  [resolveZooKeeperOptions, 'zk1?auth=me:s3cret&rot=/shop', /"rot" of the URL.* Did you mean "root"\?/],
  [resolveZooKeeperOptions, 'zk1?auth=me:s3cret&root=shop', /"root" to be a path such as "\/nestlock", got "shop"/],
  [resolveZooKeeperOptions, 'me:x?s3cret@zk1', /"connect" to be addresses .*, got "…"\.$/],
  [resolveZooKeeperOptions, 's3cret@zk1', /"connect" to be addresses .*, got "…"\.$/],
  [resolveZooKeeperOptions, 'zk1?auth=s3cret', /"auth" to be "user:password"/],
])('%p says what is wrong in %s', (resolve: (url: string) => unknown, url, message) => {
  let error: unknown;
  try {
    resolve(url);
  } catch (caught) {
    error = caught;
  }
  expect(error).toBeInstanceOf(LockConfigError);
  expect((error as Error).message).toMatch(message);
  expect((error as Error).message).not.toContain('s3cret');
});
