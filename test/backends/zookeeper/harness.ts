import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import ZooKeeper from 'zookeeper';
import { zookeeperBackend, type ZooKeeperBackendOptions } from '../../../lib/backends/zookeeper';
import { join, nodeNameOf } from '../../../lib/backends/zookeeper/paths';
import type { LockBackend } from '../../../lib/core/backend';
import type { LockBackendCapability, LockBackendCase, LockBackendHarness } from '../../../lib/testing';
import { until } from '../../support/servers/until';
import { CaseListeners } from '../../support/conformance/case-listeners';
import { PARTITION_TIMEOUT, LONG_TIMEOUT, UNREACHABLE_TIMEOUT } from '../../support/conformance/command-timeouts';
import type { ZooKeeperServer } from '../../support/servers/zookeeper';

/** The backend's capabilities. It has no leases per lock: a lock ends with the session of its process. */
export const SESSIONS: readonly LockBackendCapability[] = [
  'acquire',
  'shared',
  'permits',
  'fifo',
  'handoff',
  'reacquire',
];

const ROOT = '/nestlock';
/** The session timeout, in ms. It is long because much of it passes between two heartbeats, and a busy machine adds further delays. */
const SESSION = 15_000;

/** The servers of a ZooKeeper deployment, and a plain client (`inspector`) with which tests inspect their nodes. */
export interface ZooKeeperDeployment {
  readonly servers: readonly ZooKeeperServer[];
  readonly inspector: ZooKeeper;
}

export async function connectInspector(servers: readonly ZooKeeperServer[]): Promise<ZooKeeperDeployment> {
  const connect = servers.map(({ connectString }) => connectString).join();
  const inspector = new ZooKeeper({ connect, timeout: 30_000, debug_level: 0 });
  const connected = once(inspector, 'connect');
  inspector.init({});
  await connected;
  return { servers, inspector };
}

/** Runs a conformance case. Checks only that case's keys, so that cases can run concurrently. */
export async function runCaseOn(
  { servers, inspector }: ZooKeeperDeployment,
  run: LockBackendCase['run'],
  options: Partial<ZooKeeperBackendOptions> = {},
): Promise<void> {
  const listeners = new CaseListeners();
  const keys = new Set<string>();
  const backendAt = (addresses: readonly { host: string; port: number }[], commandTimeout: string): LockBackend => {
    const connect = addresses.map(({ host, port }) => `${host}:${port}`).join();
    const backend = zookeeperBackend({ connect, sessionTimeout: SESSION, commandTimeout, ...options });
    const { acquire } = backend;
    backend.acquire = (claim) => {
      keys.add(claim.key);
      return acquire.call(backend, claim);
    };
    return backend;
  };
  const harness: LockBackendHarness = {
    ttl: SESSION / 3,
    renewedTtl: SESSION,
    advance: (ms) => sleep(ms),
    connect: async () => backendAt(servers, LONG_TIMEOUT),
    async connectCuttable() {
      const proxies = await listeners.startProxies(servers);
      return { backend: backendAt(proxies, PARTITION_TIMEOUT), cut: () => proxies.forEach((proxy) => proxy.cut()) };
    },
    async connectSlow(ms) {
      const proxies = await listeners.startProxies(servers);
      for (const proxy of proxies) proxy.delay(ms);
      return backendAt(proxies, LONG_TIMEOUT);
    },
    unreachable: async () => backendAt([await listeners.startRejectingServer()], UNREACHABLE_TIMEOUT),
    residue: async () =>
      (await Promise.all([...keys].map((key) => childrenOf(inspector, join(ROOT, nodeNameOf(key)))))).flat(),
  };
  try {
    await run(harness);
  } finally {
    await listeners.close();
  }
}

/** Expects that no backend sessions and no ephemeral nodes remain. Call it after all cases have run. */
export async function expectNothingLeft({ servers, inspector }: ZooKeeperDeployment): Promise<void> {
  await until('sessions that have ended', async () => (await childrenOf(inspector, `${ROOT}/%sessions`)).length === 0);
  for (const server of servers) {
    await until('a server that knows of no nodes', async () => !(await server.fourLetter('dump')).includes(ROOT));
  }
}

async function childrenOf(inspector: ZooKeeper, path: string): Promise<string[]> {
  try {
    await inspector.sync(path);
    return await inspector.get_children(path, false);
  } catch (error) {
    if (/no node/.test((error as Error).message)) return [];
    throw error;
  }
}
