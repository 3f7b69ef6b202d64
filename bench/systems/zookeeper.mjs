import { allContenders, javaLibraries } from '../contenders/zookeeper/index.mjs';
import { packageOf } from '../environment.mjs';
import { curatorVersion, JavaWorker } from '../java.mjs';
import { fourLetter, startZooKeeper } from '../servers/zookeeper.mjs';
import { nodeWorker, Workers } from '../worker-pool.mjs';

/** nestlock's default ZooKeeper session timeout, in ms. */
const SESSION_TIMEOUT = 10_000;

/** Starts ZooKeeper, and returns the context of its cases: the plan, the contenders and their Node.js or Java worker processes. */
export async function openZooKeeper({ plan }) {
  const { url, port, stop } = await startZooKeeper();
  const startOne = (library) =>
    Object.hasOwn(javaLibraries, library)
      ? new JavaWorker(javaLibraries[library], url, String(SESSION_TIMEOUT))
      : nodeWorker('zookeeper', library, url, String(SESSION_TIMEOUT));
  return {
    plan: { ...plan, ...plan.zookeeper },
    server: { system: 'zookeeper', url, ttl: SESSION_TIMEOUT },
    contenders: allContenders(),
    workers: (library, count = 1) => new Workers(library, count, () => startOne(library)),

    /** Starts counting requests. Returns a function that reads the total from the server. */
    async startCount() {
      const before = await requests(port);
      return async () => (await requests(port)) - before;
    },

    async facts() {
      return [
        ['ZooKeeper', /version: ([\d.]+)/.exec(await fourLetter(port, 'srvr'))[1]],
        ['Java', /java.version=(\S+)/.exec(await fourLetter(port, 'envi'))[1]],
        ['Curator', curatorVersion()],
        ['zookeeper (npm)', packageOf('../node_modules/zookeeper/package.json').version],
      ];
    },

    close: stop,
  };
}

/** Returns the number of requests that the server has received so far, including heartbeats. */
async function requests(port) {
  return Number(/^zk_packets_received\t(\d+)/m.exec(await fourLetter(port, 'mntr'))[1]);
}
