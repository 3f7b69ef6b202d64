import ZooKeeper from 'zookeeper';
import { zookeeperBackend, type ZooKeeperBackendOptions } from '../../../lib/backends/zookeeper';
import { LockService, type LockServiceInit } from '../../../lib/core/lock-service';
import type { Observation } from '../../support/processes/worker.fixture';
import { Worker } from '../../support/processes/worker';
import { startProxy, type TcpProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { startZooKeeper, type ZooKeeperOptions, type ZooKeeperServer } from '../../support/servers/zookeeper';
import {
  type EnsembleOptions,
  startZooKeeperEnsemble,
  type ZooKeeperEnsemble,
} from '../../support/servers/zookeeper-ensemble';

/** The default session timeout of these tests, in ms. */
export const SESSION = 4_000;
const DEFAULTS = { ttl: SESSION, waitTimeout: '30s', maxLocalHandoffs: 0 } as const;

type Init = Partial<LockServiceInit>;
type Target = string | ZooKeeperBackendOptions;

/** Cleanup functions that run after each test. */
const toClose: (() => Promise<unknown>)[] = [];
const proxies: TcpProxy[] = [];

/** Starts a real server for a test file. After each test, expects that no sessions and no ephemeral nodes remain. */
export function useZooKeeper(options: ZooKeeperOptions = {}): { readonly server: ZooKeeperServer } {
  let server: ZooKeeperServer;
  beforeAll(async () => {
    server = await startZooKeeper(options);
  });
  afterEach(async () => {
    await closeAll();
    if (!server.running) await server.start();
    await expectNoSessions(server);
  });
  afterAll(() => server?.stop());
  return {
    get server() {
      return server;
    },
  };
}

/** Starts an ensemble of three servers, like `useZooKeeper`. After each test, reconnects isolated servers and restarts stopped ones. */
export function useEnsemble(options: EnsembleOptions = {}): { readonly ensemble: ZooKeeperEnsemble } {
  let ensemble: ZooKeeperEnsemble;
  beforeAll(async () => {
    ensemble = await startZooKeeperEnsemble(options);
  });
  afterEach(async () => {
    await closeAll();
    for (const server of ensemble.servers) await ensemble.heal(server);
    await Promise.all(ensemble.servers.filter(({ running }) => !running).map((server) => server.start()));
    await until('three servers', async () => (await ensemble.leader()) && (await ensemble.followers()).length === 2);
    await expectNoSessions(await ensemble.leader());
  });
  afterAll(() => ensemble?.stop());
  return {
    get ensemble() {
      return ensemble;
    },
  };
}

/** Creates and opens a service with a ZooKeeper backend. The service is closed after the test. */
export async function serviceOn(target: Target, init: Init = {}): Promise<LockService> {
  const service = new LockService({ backend: zookeeperBackend(optionsFor(target)), ...DEFAULTS, ...init });
  toClose.push(() => service.close());
  await service.open();
  return service;
}

/** Starts a child process with its own lock service. */
export async function workerOn(target: Target, init: Init = {}): Promise<Worker> {
  const worker = await Worker.start(['zookeeper', optionsFor(target)], { ...DEFAULTS, ...init });
  toClose.push(async () => {
    await worker.close();
    expect(worker.uncaught).toEqual([]);
  });
  return worker;
}

/**
 * Starts a proxy for the server. Closing a client blocks the event loop until the server replies. That also blocks a proxy in this
 * process, so the client would wait for 1.5 s. Proxies are therefore closed before the services, whose sessions then time out.
 */
export async function proxyOf(server: ZooKeeperServer): Promise<TcpProxy & { readonly connectString: string }> {
  const proxy = await startProxy(server);
  proxies.push(proxy);
  return Object.assign(proxy, { connectString: `${proxy.host}:${proxy.port}` });
}

/** Connects a plain client, with which a test changes nodes as an operator would. */
export async function operatorOn(server: ZooKeeperServer): Promise<ZooKeeper> {
  const client = new ZooKeeper({ connect: server.connectString, timeout: 10_000, debug_level: 0 });
  const connected = new Promise((resolve) => client.once('connect', resolve));
  client.init({});
  await connected;
  toClose.push(() => Promise.resolve(client.close()));
  return client;
}

/** Returns the paths of the ephemeral nodes of one lock or all locks, by sequence number. Omits the heartbeat nodes of sessions. */
export async function nodesOn(server: ZooKeeperServer, key?: string): Promise<string[]> {
  const paths = [...(await server.fourLetter('dump')).matchAll(/^\t(\/.*)$/gm)].map(([, path]) => path!);
  const folder = key === undefined ? '/' : `/nestlock/nestlock:${key}/`;
  return paths.filter((path) => path.startsWith(folder) && !path.includes('/%sessions/')).sort(byNumber);
}

/** Returns the ids of the sessions that the server knows. In an ensemble, pass the leader. */
export async function sessionsOn(server: ZooKeeperServer): Promise<string[]> {
  const ids = new Set<string>();
  // A heartbeat moves a session within the server's list, so a single dump may miss that session.
  for (let i = 0; i < 3; i++) {
    const sessions = (await server.fourLetter('dump')).split('ephemeral nodes dump')[0]!;
    for (const [id] of sessions.matchAll(/0x[\da-f]+/g)) ids.add(id);
  }
  return [...ids];
}

/** Waits until the lock has exactly `count` nodes, for holders and waiters together. Returns their paths. */
export async function untilQueued(server: ZooKeeperServer, key: string, count: number): Promise<string[]> {
  return until(`${count} in the line of ${key}`, async () => {
    const nodes = await nodesOn(server, key);
    return nodes.length === count && nodes;
  });
}

/** Returns how long the action takes, in ms. */
export async function timed(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return performance.now() - start;
}

/** Expects that the old holder's `held`, `remainingTime()` and `signal` all showed the loss before the next holder acquired at `since`. */
export function expectNoOverlap(before: Observation, since: string): void {
  const ms = (stamp: string): number => Number(BigInt(stamp) - BigInt(since)) / 1e6;
  expect(ms(before.heldAt!)).toBeLessThan(0);
  expect(ms(before.promised)).toBeLessThan(0);
  expect(before.abortedAt).toBeDefined();
  expect(ms(before.abortedAt!)).toBeLessThan(0);
}

/** Returns the current time in ns, on the monotonic clock that all processes share. */
export function stamp(): string {
  return String(process.hrtime.bigint());
}

function optionsFor(target: Target): ZooKeeperBackendOptions {
  const options = typeof target === 'string' ? { connect: target } : target;
  return { sessionTimeout: SESSION, commandTimeout: '10s', ...options };
}

async function closeAll(): Promise<void> {
  for (const proxy of proxies.splice(0)) await proxy.close();
  const failures: unknown[] = [];
  for (const close of toClose.splice(0).reverse()) await close().catch((error: unknown) => failures.push(error));
  if (failures.length > 0) throw failures[0];
}

/** Waits until all sessions and their ephemeral nodes are gone. The session of a disconnected client must time out first. */
async function expectNoSessions(server: ZooKeeperServer): Promise<void> {
  await until('the end of all sessions', async () => (await sessionsOn(server)).length === 0, 90_000);
  // The server removes an expired session from its list before the transaction that deletes the session's nodes is committed.
  await until('the deletion of all ephemeral nodes', async () => (await nodesOn(server)).length === 0, 30_000);
}

function byNumber(a: string, b: string): number {
  return a.slice(-10) < b.slice(-10) ? -1 : 1;
}
