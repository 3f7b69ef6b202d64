import { setTimeout as sleep } from 'node:timers/promises';
import { rowName } from '../../../lib/backends/kit/row-names';
import { mongoBackend } from '../../../lib/backends/mongodb';
import type { LockBackend } from '../../../lib/core/backend';
import { type LockBackendCase, lockBackendCases } from '../../../lib/testing';
import { essentials, forSharedLeaseRule } from '../../support/conformance/case-samples';
import { type MongoServer, startMongo, startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { HOST } from '../../support/servers/ports';
import { CaseListeners } from '../../support/conformance/case-listeners';
import { PARTITION_TIMEOUT, LONG_TIMEOUT, UNREACHABLE_TIMEOUT } from '../../support/conformance/command-timeouts';
import { variantsOf } from '../../support/tier';

const CASES = lockBackendCases(['acquire', 'shared', 'permits', 'handoff', 'leases', 'fair', 'reacquire']);

const TOPOLOGIES = [
  ['a standalone server', () => startMongo(), essentials(CASES)],
  ['a replica set', async () => (await startReplicaSet({ size: 1 })).members[0]!, forSharedLeaseRule(CASES)],
] as const;

whereMongoRuns(describe).each(variantsOf(TOPOLOGIES))('mongodb, %s', (_, start, cases) => {
  let server: MongoServer;

  beforeAll(async () => {
    server = await start();
  });
  afterAll(() => server?.stop());

  for (const { name, run } of cases) test.concurrent(name, () => runOn(server, run));
});

/** Runs a conformance case. Checks only that case's keys, so that cases can run concurrently. */
async function runOn(server: MongoServer, run: LockBackendCase['run']): Promise<void> {
  const listeners = new CaseListeners();
  const rows = new Set<string>();
  const backendAt = (port: number, commandTimeout: string): LockBackend => {
    // The URL has settings that are unsafe for locks, but that an application may have chosen for its own data.
    const url = `mongodb://${HOST}:${port}/app?directConnection=true&w=0&readPreference=secondary`;
    const backend = mongoBackend({ url, commandTimeout });
    const { acquire } = backend;
    backend.acquire = (claim) => (rows.add(rowName('lease', claim.key)), acquire.call(backend, claim));
    return backend;
  };
  const running = run({
    ttl: 3_000,
    renewedTtl: 9_000,
    advance: (ms) => sleep(ms),
    connect: async () => backendAt(server.port, LONG_TIMEOUT),
    async connectCuttable() {
      const proxy = await listeners.startProxy(server);
      return { backend: backendAt(proxy.port, PARTITION_TIMEOUT), cut: () => proxy.cut() };
    },
    async connectSlow(ms) {
      const proxy = await listeners.startProxy(server);
      proxy.delay(ms);
      return backendAt(proxy.port, LONG_TIMEOUT);
    },
    async unreachable() {
      const { port } = await listeners.startSilentServer();
      return backendAt(port, UNREACHABLE_TIMEOUT);
    },
    async residue() {
      const held = { _id: { $in: [...rows] }, expiresAt: { $gt: Date.now() * 1_000 } };
      const found = await server.client.db().collection<{ _id: string }>('nestlock').find(held).toArray();
      return found.map((each) => JSON.stringify(each));
    },
  });
  await running.finally(() => listeners.close());
}
