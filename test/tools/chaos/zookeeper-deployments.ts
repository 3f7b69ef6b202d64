import { setTimeout as sleep } from 'node:timers/promises';
import type { BackendChoice } from '../../support/processes/backend-choice';
import { startProxy, type Target } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import type { ZooKeeperServer } from '../../support/servers/zookeeper';
import { startZooKeeperEnsemble } from '../../support/servers/zookeeper-ensemble';
import { type Hosts, partitionedDeployment } from './partitions';
import type { Deployment } from './deployment';

const SESSION = 3_000;
const COMMAND_TIMEOUT = 2_000;

/**
 * Starts three servers, which can be partitioned from each other.
 *
 * @param hosts - one host for each server. Default: this machine
 */
export async function zookeeperDeployment(hosts?: Hosts): Promise<Deployment> {
  const ensemble = await startZooKeeperEnsemble({
    ...{ tickTime: 200, syncLimit: 10 },
    ...(hosts && { hosts: hosts.servers }),
  });
  const writers = ensemble.servers.map((server) => server.writer());
  const killed = async (server: ZooKeeperServer, ms: number): Promise<void> => {
    await server.kill();
    await sleep(ms);
    await server.start();
    await ensemble.leader();
  };
  const isolated = async (server: ZooKeeperServer, ms: number): Promise<void> => {
    ensemble.isolate(server);
    await sleep(ms);
    await ensemble.heal(server);
    await ensemble.leader();
  };
  const follower = async (): Promise<ZooKeeperServer> => (await ensemble.followers())[0]!;
  const connectTo = (servers: readonly Target[]): BackendChoice => {
    const connect = servers.map(({ host, port }) => `${host}:${port}`).join();
    return ['zookeeper', { connect, sessionTimeout: SESSION, commandTimeout: COMMAND_TIMEOUT }];
  };
  return {
    promises: { ttl: SESSION },
    commandTimeout: COMMAND_TIMEOUT,
    faults: {
      'kill leader': async (ms) => killed(await ensemble.leader(), ms),
      'kill follower': async (ms) => killed(await follower(), ms),
      ...(hosts?.faults(() => ensemble.leader()) ?? {
        'isolate leader': async (ms) => isolated(await ensemble.leader(), ms * 2),
        'isolate follower': async (ms) => isolated(await follower(), ms * 2),
      }),
    },
    async link() {
      if (hosts) return hosts.link(connectTo(ensemble.servers));
      const proxies = await Promise.all(ensemble.servers.map((server) => startProxy(server)));
      return { backend: connectTo(proxies), wires: proxies };
    },
    ask: () =>
      until('writes through most servers', async () => {
        const accepted = await Promise.all(writers.map((writer) => writer.write()));
        return accepted.filter(Boolean).length > writers.length / 2;
      }),
    async leftovers() {
      const leader = await ensemble.leader();
      const dump = await leader.fourLetter('dump');
      return dump.split('\n').filter((line) => line.includes('/nestlock/'));
    },
    stop() {
      for (const writer of writers) writer.close();
      return ensemble.stop();
    },
  };
}

/** Starts an ensemble in which each server and each member has its own host. */
export function partitionedZookeeperDeployment(): Promise<Deployment> {
  return partitionedDeployment(3, zookeeperDeployment);
}
