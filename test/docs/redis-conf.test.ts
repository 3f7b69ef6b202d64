import { LockService } from 'nestlock';
import { redisBackend } from 'nestlock/redis';
import { type SentinelGroup, startSentinel } from '../support/servers/sentinel';
import { until } from '../support/servers/until';
import { readPage } from './pages';

const { text } = readPage('docs/backends/redis.md').blocks.find(({ lang }) => lang === 'conf')!;

let group: SentinelGroup;
const services: LockService[] = [];

beforeAll(async () => {
  // Starts with unsafe settings, which the documented lines must override.
  const unsafe = [
    'min-replicas-to-write 0',
    'min-replicas-max-lag 0',
    'maxmemory 100mb',
    'maxmemory-policy allkeys-lru',
  ];
  group = await startSentinel({ conf: [...unsafe, ...text.trim().split('\n')] });
});
afterAll(async () => {
  for (const service of services) await service.close();
  await group?.stop();
});

async function open(warn: (message: string) => void): Promise<LockService> {
  const sentinels = group.sentinels.map(({ host, port }) => ({ host, port }));
  const backend = redisBackend({ sentinels, name: group.name, grace: '2m', commandTimeout: '30s' });
  const service = new LockService({ backend, ttl: '2m', warn });
  services.push(service);
  await service.open();
  return service;
}

it('the redis.conf for grace causes no startup warning, and keeps a held lock through a failover', async () => {
  const warnings: string[] = [];
  const [holder, other] = [await open((message) => warnings.push(message)), await open(() => undefined)];
  const lock = await holder.acquire('held');
  expect(warnings).toEqual([]);

  await group.killPrimary();
  await until('new locks', () => other.run('another', () => true), 60_000);
  expect(await other.tryAcquire('held')).toBeNull();
  expect(lock.held).toBe(true);
  await lock.release();
});
