import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { redisBackend } from '../../../lib/backends/redis';
import { LockLostError, LockUnavailableError } from '../../../lib/core/errors';
import { until } from '../../support/servers/until';
import { claimOf, queued, serviceOn, timed, useRedis } from './support';

const redis = useRedis();
const command = (...args: (string | number)[]): Promise<unknown> => redis.server.command(...(args as [string]));

/** Each function makes Redis refuse locks with that error code, and resolves with a function that undoes the change. */
const refusals: Record<string, () => Promise<() => Promise<unknown>>> = {
  async NOREPLICAS() {
    await command('config', 'set', 'min-replicas-to-write', 1);
    return () => command('config', 'set', 'min-replicas-to-write', 0);
  },
  async NOPERM() {
    // Restrict only the holder, since a waiter without permissions would give up.
    await command('acl', 'setuser', 'holder', '-evalsha', '-eval');
    return () => command('acl', 'setuser', 'holder', '+@all');
  },
  async MISCONF() {
    const [, dir] = (await command('config', 'get', 'dir')) as [string, string];
    const dumpPath = join(dir, 'dump.rdb');
    const isRefused = async (): Promise<boolean> =>
      command('set', 'x', 1, 'px', 1).then(
        () => false,
        (error) => String(error).includes('MISCONF'),
      );
    await mkdir(join(dumpPath, 'x'), { recursive: true });
    await command('config', 'set', 'save', '3600 1');
    await command('bgsave');
    await until('a snapshot that has failed', isRefused);
    return async () => {
      await command('config', 'set', 'save', '');
    };
  },
};

it.each(Object.keys(refusals))('a release that Redis refuses is retried: %s', async (reason) => {
  const { server } = redis;
  const ttl = 60_000;
  await command('acl', 'setuser', 'holder', 'on', '>secret', '~*', '&*', '+@all');
  const url = new URL(server.url);
  [url.username, url.password] = ['holder', 'secret'];
  const [one, other] = [
    await serviceOn({ url: url.href, commandTimeout: '2s' }, { ttl, warn: jest.fn() }),
    await serviceOn(server.url, { ttl }),
  ];
  const lock = await one.acquire('k');
  const waiting = other.acquire('k');
  await queued(server, 'k');
  const undo = await refusals[reason]!();
  try {
    await lock.release();
    await expect(one.acquire('free')).rejects.toThrow(LockUnavailableError);
  } finally {
    await undo();
  }
  expect(await timed(async () => (await waiting).release())).toBeLessThan(15_000); // the periodic retry takes 20 s (ttl / 3)
});

it('locks are renewed while Redis is out of memory', async () => {
  const backend = redisBackend({ url: redis.server.url, commandTimeout: '10s' });
  const modes = [{ mode: 'exclusive' }, { mode: 'shared', permits: Infinity }, { mode: 'shared', permits: 2 }] as const;
  const grants = await Promise.all(modes.map((mode, i) => backend.acquire(claimOf({ key: `k${i}`, ...mode }))));
  await command('config', 'set', 'maxmemory', 1);
  try {
    for (const grant of grants) expect(await backend.renew([grant!])).toEqual([expect.any(Number)]);
  } finally {
    await command('config', 'set', 'maxmemory', 0);
  }
  await Promise.all(grants.map((grant) => grant!.release({ ok: true })));
  await backend.close!();
});

it('a lost lock is reported at its release while Redis accepts no writes', async () => {
  const locks = await serviceOn(redis.server.url, { warn: jest.fn() });
  const running = locks.run('lost', async () => {
    await command('del', '{nestlock:lost}');
    await command('config', 'set', 'min-replicas-to-write', 1);
  });

  try {
    await expect(running).rejects.toThrow(LockLostError);
  } finally {
    await command('config', 'set', 'min-replicas-to-write', 0);
  }
});
