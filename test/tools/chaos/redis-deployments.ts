import { setTimeout as sleep } from 'node:timers/promises';
import type { RedisBackendOptions } from '../../../lib/backends/redis';
import {
  addressOf,
  keysIn,
  onCluster,
  onOneServer,
  onSentinel,
  type RedisPlace,
} from '../../backends/redis/conformance/harness';
import { startCluster } from '../../support/servers/cluster';
import { startProxy, type Target, type TcpProxy } from '../../support/servers/proxy';
import { startRedis } from '../../support/servers/redis';
import { type SentinelGroup, startSentinel } from '../../support/servers/sentinel';
import { until } from '../../support/servers/until';
import { type Hosts, partedPlace } from './partitions';
import type { BrokenChoice } from './plan';
import type { Link, Place, ServerFault } from './deployment';
import { pause, restart } from './server-faults';

const TTL = 2_000;
const COMMAND_TIMEOUT = 1_000;
/** With these, a server that dies has told nobody what it does not know when it comes back. */
const DURABLE = ['appendonly yes', 'appendfsync always'];
const KEPT = { conf: DURABLE };

/** One server that writes everything to disk before it answers. */
export async function redisPlace(): Promise<Place> {
  const server = await startRedis(KEPT);
  return {
    promises: { ttl: TTL },
    faults: { restart: (ms) => restart(server, ms), pause: (ms) => pause(server, ms) },
    ...placeOn(onOneServer(server)),
    stop: () => server.stop(),
  };
}

/** The same, with backends that make a mistake. */
export async function brokenPlace(mistake: BrokenChoice[0]): Promise<Place> {
  const place = await redisPlace();
  const link = async (): Promise<Link> => {
    const { backend, wires } = await place.link();
    const { url } = backend[1] as { url: string };
    return { backend: [mistake, { url }], wires };
  };
  return {
    ...place,
    link,
    hasShared: false,
    promises: { ...place.promises, isFair: false },
    leftovers: async () => [],
  };
}

/**
 * A primary with two replicas, which it tells what it has done after it has answered.
 *
 * @param isProtected - whether locks survive its end nevertheless
 * @param hosts - for each of them, with a Sentinel. Default: this machine
 */
export async function sentinelPlace(ttl = TTL, isProtected = true, hosts?: Hosts): Promise<Place> {
  const conf = [...DURABLE, `min-replicas-to-write ${isProtected ? 1 : 0}`];
  const group = await startSentinel({ conf, downAfter: 500, ...(hosts && { hosts: hosts.servers }) });
  // Where no replica is fit to take over yet, nobody does: then the old one comes back, as an operator would have it.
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
  /** Not without a replica, and not while it waits for processes that may hold locks. */
  const grantsLocks = (): Promise<unknown> =>
    until(
      'a primary that grants locks',
      async () => {
        const primary = await group.primary();
        await primary!.command('pexpire', 'nothing', 1); // refused as any other write
        return ((await primary!.command('pttl', '{nestlock:}:missing')) as number) <= 0;
      },
      300_000,
    );
  return {
    promises: { ttl, forgetfulAfter: isProtected ? [] : Object.keys(faults) },
    faults,
    ...placeOn(onSentinel(group), isProtected ? { grace: ttl } : {}),
    ...(hosts && { link: linkOn(hosts, group, ttl) }),
    ...(isProtected && { ask: grantsLocks }),
    stop: () => group.stop(),
  };
}

/** Each server has a host, with a Sentinel, and so has each member. */
export function partedSentinelPlace(ttl?: number): Promise<Place> {
  return partedPlace(3, (hosts) => sentinelPlace(ttl, true, hosts));
}

function linkOn(hosts: Hosts, { name, sentinels }: SentinelGroup, grace: number): Place['link'] {
  const addresses = sentinels.map(addressOf((server) => server));
  return () => {
    const backend = { name, sentinels: [...addresses], grace, commandTimeout: COMMAND_TIMEOUT };
    addresses.push(addresses.shift()!); // the next one asks another Sentinel first, perhaps on its side of a cut
    return hosts.link(['redis', backend]);
  };
}

/** Three primaries, each with a replica. */
export async function clusterPlace(): Promise<Place> {
  const cluster = await startCluster({ ...KEPT, replicas: 1 });
  const killPrimary: ServerFault = async (ms) => {
    const before = await cluster.killPrimary();
    await sleep(ms);
    await before.start();
  };
  return {
    promises: { ttl: TTL, forgetfulAfter: ['kill primary'] },
    faults: { 'kill primary': killPrimary, 'pause one': (ms) => pause(cluster.nodes[0]!, Math.min(ms, 1_000)) },
    ...placeOn(onCluster(cluster)),
    stop: () => cluster.stop(),
  };
}

function placeOn(
  place: RedisPlace,
  options: RedisBackendOptions = {},
): Pick<Place, 'commandTimeout' | 'link' | 'ask' | 'leftovers'> {
  return {
    commandTimeout: COMMAND_TIMEOUT,
    async link() {
      const own = new Map<Target, TcpProxy>();
      for (const server of [...place.nodes, ...(place.guides ?? [])]) own.set(server, await startProxy(server));
      const backend = place.reach((server) => own.get(server)!);
      return {
        backend: ['redis', { ...backend, ...options, commandTimeout: COMMAND_TIMEOUT }],
        wires: [...own.values()],
      };
    },
    ask: () => Promise.allSettled(place.nodes.map((node) => node.command('ping'))),
    async leftovers() {
      const running = place.nodes.filter((node) => node.running);
      return (await Promise.all(running.map(keysIn))).flat();
    },
  };
}
