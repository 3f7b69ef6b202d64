import { setTimeout as sleep } from 'node:timers/promises';
import type { BackendChoice } from '../../support/processes/backend-choice';
import { type MongoServer, type ReplicaSet, startMongo } from '../../support/servers/mongodb';
import { startReplicaSetOn } from '../../support/servers/mongodb-hosts';
import { startProxy } from '../../support/servers/proxy';
import { until } from '../../support/servers/until';
import { partitionedDeployment } from './partitions';
import type { Deployment } from './deployment';
import { pause, restart } from './server-faults';

const TTL = 2_000;
/** URL options that request unacknowledged writes and stale reads. The backend must override these options. */
const UNSAFE = 'w=0&readPreference=secondary';
/** The duration of a fault of the replica set, in ms. Most faults outlast the default election timeout of 10 s. */
const FAULT_DURATION = [8_000, 24_000] as const;
/** How long a primary accepts writes without its secondaries before it is killed, in ms. */
const UNREPLICATED = 2_000;

/** Starts a standalone server. */
export async function mongoDeployment(ttl = TTL): Promise<Deployment> {
  const server = await startMongo();
  return {
    ...deploymentOn(async () => server, ttl),
    faults: { restart: (ms) => restart(server, ms), pause: (ms) => pause(server, ms) },
    async link() {
      const proxy = await startProxy(server);
      return { backend: backendFor(proxy.url, ttl), wires: [proxy] };
    },
    stop: () => server.stop(),
  };
}

/** Starts a replica set of three. Each server and each client process has its own host. */
export function partitionedMongoDeployment(ttl = TTL): Promise<Deployment> {
  return partitionedDeployment(3, async (hosts) => {
    const set = await startReplicaSetOn(hosts.servers);
    const primary = (): Promise<MongoServer> => set.primary();
    const stepDown = { replSetStepDown: 5, secondaryCatchUpPeriodSecs: 4 };
    return {
      ...deploymentOn(primary, ttl),
      faultDuration: FAULT_DURATION,
      faults: {
        'kill primary': async (ms) => restart(await primary(), ms),
        'pause primary': async (ms) => pause(await primary(), ms),
        'step down': () => until('the primary to step down', async () => (await primary()).command(stepDown)),
        'roll back': () => rollBack(set),
        ...hosts.faults(primary),
      },
      link: () => hosts.link(backendFor(set.url, ttl)),
      stop: () => set.stop(),
    };
  });
}

/** Makes the secondaries elect a primary that lacks the last writes of the previous primary. */
async function rollBack(set: ReplicaSet): Promise<void> {
  await set.untilHealthy();
  const primary = await set.primary();
  const secondaries = set.members.filter((member) => member !== primary);
  await Promise.all(secondaries.map((member) => member.kill()));
  await sleep(UNREPLICATED);
  await primary.kill();
  await Promise.all(secondaries.map((member) => member.start()));
  await set.primary(secondaries);
  await primary.start();
}

function deploymentOn(
  primary: () => Promise<MongoServer>,
  ttl: number,
): Pick<Deployment, 'promises' | 'commandTimeout' | 'ask' | 'leftovers'> {
  const collection = async (name: string) => (await primary()).client.db().collection<{ _id: string }>(name);
  const options = { upsert: true, writeConcern: { w: 'majority', wtimeoutMS: 1_000 } } as const;
  return {
    promises: { ttl, isFair: false },
    // A call is retried for one `commandTimeout`, and its last attempt may take another.
    commandTimeout: 2 * commandTimeoutFor(ttl),
    ask: () =>
      until('a majority write', async () =>
        (await collection('probe')).updateOne({ _id: 'probe' }, { $inc: { writes: 1 } }, options),
      ),
    async leftovers() {
      const held = (await collection('nestlock')).find({ expiresAt: { $gt: Date.now() * 1_000 } });
      return (await held.toArray()).map(({ _id }) => _id);
    },
  };
}

function backendFor(url: string, ttl: number): BackendChoice {
  return ['mongodb', { url: `${url}&${UNSAFE}`, commandTimeout: commandTimeoutFor(ttl) }];
}

/** Returns a `commandTimeout` of two thirds of the ttl, so that with `--ttl 30` a command can outlast the election of a new primary. */
function commandTimeoutFor(ttl: number): number {
  return Math.round((ttl * 2) / 3);
}
