import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { lockBackendCases, type LockBackendHarness } from 'nestlock/testing';
import { LockStore } from './lock-store.js';
import { PollingBackend } from './polling.backend.js';
import { startProxy } from './test-proxy.js';

const STORE_URL = 'redis://localhost:6379';
const redis = new Redis(STORE_URL);
afterAll(() => redis.disconnect());

function createHarness(): LockBackendHarness {
  const namespace = `test-${randomUUID()}`; // lets the cases run concurrently
  const backendAt = (url: string) => new PollingBackend(new LockStore(url, namespace));

  return {
    ttl: 3_000,
    advance: (ms) => sleep(ms),
    connect: async () => backendAt(STORE_URL),
    async connectSlow(ms) {
      const proxy = await startProxy(STORE_URL, ms);
      return backendAt(proxy.url);
    },
    async connectCuttable() {
      const proxy = await startProxy(STORE_URL);
      return { backend: backendAt(proxy.url), cut: proxy.cut };
    },
    async unreachable() {
      const proxy = await startProxy(STORE_URL);
      proxy.cut();
      return backendAt(proxy.url);
    },
    residue: () => redis.keys(`${namespace}:lock:*`),
  };
}

for (const each of lockBackendCases(['acquire', 'leases', 'reacquire'])) {
  test.concurrent(each.name, () => each.run(createHarness()), 600_000);
}
