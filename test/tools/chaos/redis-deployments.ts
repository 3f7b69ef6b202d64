import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RedisBackendOptions } from '../../../lib/backends/redis';
import {
  addressOf,
  keysIn,
  onCluster,
  onOneServer,
  onSentinel,
  type RedisDeployment,
} from '../../backends/redis/conformance/harness';
import { startCluster } from '../../support/servers/cluster';
import { startProxy, type Target, type TcpProxy } from '../../support/servers/proxy';
import { startRedis } from '../../support/servers/redis';
import { type SentinelGroup, startSentinel } from '../../support/servers/sentinel';
import { until } from '../../support/servers/until';
import { type Hosts, partitionedDeployment } from './partitions';
import type { BrokenChoice } from './plan';
import type { Link, Deployment, ServerFault } from './deployment';
import { pause, restart } from './server-faults';

const TTL = 2_000;
/** Longer than a restart and the delay of new locks, which would otherwise end every lease, in ms. */
const RESTARTS_TTL = 6_000;
const COMMAND_TIMEOUT = 1_000;
/** The documented limit of a call's delay, in ms, while the Sentinels name one new primary after another. */
const MAX_DELAY = 10_000;
/** With these settings, a server persists every write before it replies, so a crash loses no acknowledged write. */
const DURABLE = ['appendonly yes', 'appendfsync always'];
const DURABLE_OPTIONS = { conf: DURABLE };

/** Starts one server that writes everything to disk before it replies. */
export async function redisDeployment(): Promise<Deployment> {
  const server = await startRedis(DURABLE_OPTIONS);
  return {
    promises: { ttl: TTL },
    faults: { restart: (ms) => restart(server, ms), pause: (ms) => pause(server, ms) },
    ...deploymentOn(onOneServer(server)),
    stop: () => server.stop(),
  };
}

/** Starts one server that loses its data in each crash, or returns to an old snapshot. The members have default options. */
export async function restartsDeployment(ttl = RESTARTS_TTL): Promise<Deployment> {
  const server = await startRedis();
  const crash: ServerFault = async (ms) => {
    await server.kill();
    rmSync(join(server.folder, 'dump.rdb'), { force: true });
    await sleep(ms);
    await server.start();
  };
  const crashAfterSnapshot: ServerFault = async (ms) => {
    await server.command('save');
    await sleep(ms / 2);
    await restart(server, ms / 2);
  };
  const faults = { crash, 'crash after a snapshot': crashAfterSnapshot };
  return {
    promises: { ttl, losesDataAfter: Object.keys(faults), restoresLocks: true },
    faults,
    faultDuration: [50, 1_500],
    ...deploymentOn(onOneServer(server)),
    stop: () => server.stop(),
  };
}

/** Starts one server, and gives the members a deliberately broken backend. */
export async function brokenDeployment(mistake: BrokenChoice[0]): Promise<Deployment> {
  const deployment = await redisDeployment();
  const link = async (): Promise<Link> => {
    const { backend, wires } = await deployment.link();
    const { url } = backend[1] as { url: string };
    return { backend: [mistake, { url }], wires };
  };
  return {
    ...deployment,
    link,
    hasShared: false,
    promises: { ...deployment.promises, isFair: false },
    leftovers: async () => [],
  };
}

/**
 * Starts a primary with two asynchronous replicas.
 *
 * @param isProtected - whether locks survive a failover, through `grace` and `min-replicas-to-write`
 * @param hosts - one host for each server and its Sentinel. Default: this machine
 */
export async function sentinelDeployment(ttl = TTL, isProtected = true, hosts?: Hosts): Promise<Deployment> {
  const conf = [...DURABLE, `min-replicas-to-write ${isProtected ? 1 : 0}`];
  const group = await startSentinel({ conf, downAfter: 500, ...(hosts && { hosts: hosts.servers }) });
  // If no replica is ready for promotion, no failover happens. The old primary is then restarted, as an operator would do.
  const killPrimary: ServerFault = async (ms) => {
    const before = await group.primary();
    if (!before) return;
    await group.killPrimary().catch(() => undefined);
    await sleep(ms);
    if (!before.running) await before.start();
  };
  const failover: ServerFault = () => group.failover().catch(() => undefined);
  const pausePrimary: ServerFault = async (ms) => {
    const primary = await group.primary();
    if (primary) await pause(primary, ms);
  };
  const faults = {
    ...(!hosts && { failover }),
    ...{ 'kill primary': killPrimary, 'pause primary': pausePrimary },
    ...hosts?.faults(() => group.primary()),
  };
  /** Waits until the primary grants locks. It grants none without a replica, or while it waits for processes that may hold locks. */
  const grantsLocks = (): Promise<unknown> =>
    until(
      'a primary that grants locks',
      async () => {
        const primary = await group.primary();
        // A dummy write, which throws while the primary has no replica.
        await primary!.command('pexpire', 'nothing', 1);
        return ((await primary!.command('pttl', '{nestlock:}:missing')) as number) <= 0;
      },
      300_000,
    );
  return {
    promises: { ttl, losesDataAfter: isProtected ? [] : Object.keys(faults), delayAfterDataLoss: MAX_DELAY },
    faults,
    ...deploymentOn(onSentinel(group), isProtected ? { grace: ttl } : {}),
    ...(hosts && { link: linkOn(hosts, group, ttl) }),
    ...(isProtected && { ask: grantsLocks }),
    stop: () => group.stop(),
  };
}

/** Starts a Sentinel group in which each server, with its Sentinel, and each member has its own host. */
export function partitionedSentinelDeployment(ttl?: number): Promise<Deployment> {
  return partitionedDeployment(3, (hosts) => sentinelDeployment(ttl, true, hosts));
}

function linkOn(hosts: Hosts, { name, sentinels }: SentinelGroup, grace: number): Deployment['link'] {
  const addresses = sentinels.map(addressOf((server) => server));
  return () => {
    const backend = { name, sentinels: [...addresses], grace, commandTimeout: COMMAND_TIMEOUT };
    // Rotate the list, so that members ask different Sentinels first. A member's first Sentinel may then be on its side of a partition.
    addresses.push(addresses.shift()!);
    return hosts.link(['redis', backend]);
  };
}

/** Starts a cluster of three primaries, each with a replica. */
export async function clusterDeployment(): Promise<Deployment> {
  const cluster = await startCluster({ ...DURABLE_OPTIONS, replicas: 1 });
  const killPrimary: ServerFault = async (ms) => {
    const before = await cluster.killPrimary();
    await sleep(ms);
    await before.start();
  };
  return {
    promises: { ttl: TTL, losesDataAfter: ['kill primary'] },
    faults: { 'kill primary': killPrimary, 'pause one': (ms) => pause(cluster.nodes[0]!, Math.min(ms, 1_000)) },
    ...deploymentOn(onCluster(cluster)),
    stop: () => cluster.stop(),
  };
}

function deploymentOn(
  topology: RedisDeployment,
  options: RedisBackendOptions = {},
): Pick<Deployment, 'commandTimeout' | 'link' | 'ask' | 'leftovers'> {
  return {
    commandTimeout: COMMAND_TIMEOUT,
    async link() {
      const own = new Map<Target, TcpProxy>();
      for (const server of [...topology.nodes, ...(topology.guides ?? [])]) own.set(server, await startProxy(server));
      const backend = topology.reach((server) => own.get(server)!);
      return {
        backend: ['redis', { ...backend, ...options, commandTimeout: COMMAND_TIMEOUT }],
        wires: [...own.values()],
      };
    },
    ask: () => Promise.allSettled(topology.nodes.map((node) => node.command('ping'))),
    async leftovers() {
      const running = topology.nodes.filter((node) => node.running);
      return (await Promise.all(running.map(keysIn))).flat();
    },
  };
}
