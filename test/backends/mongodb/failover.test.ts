import { setTimeout as sleep } from 'node:timers/promises';
import { mongoBackend } from '../../../lib/backends/mongodb';
import { LockService } from '../../../lib/core/lock-service';
import { acquireInPhases } from '../../support/faults/renewal-cycle';
import { type ReplicaSet, startMongo, startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { until, untilRenewed } from '../../support/servers/until';
import { closeLater, documentsOf, LONG, serviceOn } from './support';

whereMongoRuns(describe)('a replica set of three members', () => {
  let set: ReplicaSet;
  /** The replica set's URL, with settings that the backend must override because they would lose locks in a failover. */
  let url: string;

  beforeAll(async () => {
    set = await startReplicaSet({ settings: { electionTimeoutMillis: 5_000 } });
    url = `${set.url}&w=0&readPreference=secondary`;
  });
  beforeEach(async () => {
    await set.untilHealthy();
    await set.untilReplicating();
  });
  afterAll(() => set?.stop());

  test.each(['killed', 'paused'])('if the primary is %s, held locks stay held and callers wait', async (fault) => {
    const [holder, other] = [serviceOn({ url }), serviceOn({ url })];
    const lock = await holder.acquire(fault);
    await other.once(`${fault} job`, () => undefined, { remember: LONG });
    const waiting = other.acquire(fault);
    const primary = await set.primary();
    if (fault === 'killed') await primary.kill();
    else primary.pause();
    try {
      const results: unknown[] = [];
      void holder
        .run(`${fault} free`, () => 'ran')
        .catch(String)
        .then((result) => results.push(result));
      expect(await serviceOn({ url }).tryAcquire(fault)).toBeNull();
      expect(await until('the call that was made during the fault', () => results[0])).toBe('ran');
      expect(await Promise.race([waiting, Promise.resolve('waiting')])).toBe('waiting');
      expect(lock.held).toBe(true);
      await lock.release();
      const next = await waiting;
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
      await next.release();
      expect(await other.forget(`${fault} job`)).toBe(true);
    } finally {
      if (fault === 'killed') await primary.start();
      else primary.resume();
    }
  });

  test('if the primary goes silent, locks are renewed on the new primary, from any point of their renewal cycle', async () => {
    const acquire = (key: string) => serviceOn({ url, commandTimeout: '25s' }, { ttl: '45s' }).acquire(key);
    const locks = await acquireInPhases('silent', 6_000, acquire);
    const primary = await set.primary();
    primary.pause();
    try {
      await Promise.all(locks.map(untilRenewed));
      for (const { keys } of locks) expect(await serviceOn({ url }).tryAcquire(keys)).toBeNull();
      for (const lock of locks) await lock.release();
    } finally {
      primary.resume();
    }
  });

  test('the error names the missing majority if the secondaries do not replicate', async () => {
    const locks = serviceOn({ url, commandTimeout: 3_000 }, { warn: () => undefined });
    await until('a connection', () => locks.run('warm-up', () => true));
    const primary = await set.primary();
    const secondaries = set.members.filter((member) => member !== primary);
    const stop = (mode: string) =>
      Promise.all(secondaries.map((each) => each.command({ configureFailPoint: 'stopReplProducer', mode })));
    await stop('alwaysOn');
    try {
      let attempts = 0;
      const attempt = () => locks.run(`stalled ${attempts++}`, () => 'ran').catch(String);
      // Retries other errors, which a busy machine can cause, but never a grant without a majority.
      const isFinal = (text: string): boolean => text === 'ran' || text.includes('majority');
      const error = await until('the diagnosis', () => attempt().then((text) => isFinal(text) && text));
      expect(error).toMatch(/^LockUnavailableError: .*A majority of the MongoDB replica set did not confirm a write/);
    } finally {
      await stop('off');
    }
  });

  test('a lock whose write is rolled back was never granted', async () => {
    const locks = serviceOn({ url });
    await locks.open();
    const primary = await set.primary();
    const secondaries = set.members.filter((member) => member !== primary);
    await Promise.all(secondaries.map((member) => member.kill()));
    const holders: { from: number; token: bigint }[] = [];
    let [running, mostRunning] = [0, 0];
    const enter = (service: LockService): Promise<void> =>
      service.run('rolled-back', async ({ fencingToken }) => {
        mostRunning = Math.max(mostRunning, ++running);
        holders.push({ from: performance.now(), token: fencingToken });
        await sleep(100);
        running--;
      });
    const first = enter(locks);
    // Wait until the primary has the write or has stepped down. On a busy machine, it may step down before the write arrives.
    const hasWritten = () => documentsOf(primary).findOne({ _id: 'lease:rolled-back' });
    await until(
      'the write',
      async () => (await hasWritten()) ?? !(await primary.command({ hello: 1 }))['isWritablePrimary'],
    );
    await sleep(500);
    await primary.kill();
    const killedAt = performance.now();
    await Promise.all(secondaries.map((member) => member.start()));
    await Promise.all([first, enter(serviceOn({ url }))]);
    await primary.start();
    expect(holders[0]!.from).toBeGreaterThan(killedAt);
    expect(holders[1]!.token).toBeGreaterThan(holders[0]!.token);
    expect(mostRunning).toBe(1);
  });
});

whereMongoRuns(test)(
  'with the defaults, the boot does not wait for the server, but a call waits for 13 s',
  async () => {
    const server = await startMongo();
    try {
      await server.kill();
      const warn = jest.fn();
      const locks = closeLater(new LockService({ backend: mongoBackend(server.url), ttl: LONG, warn }));
      await locks.open();
      expect(warn).toHaveBeenCalledWith(expect.stringMatching(/not available yet \(.*connect ECONNREFUSED/));
      const start = performance.now();
      const call = locks
        .run('k', () => 'ran')
        .catch(() => (performance.now() - start > 24_000 ? 'timed out' : 'failed early'));
      await sleep(13_000);
      await server.start();
      expect(await call).toMatch(/ran|timed out/); // on a busy machine, the call may time out before the server has restarted
    } finally {
      await server.stop();
    }
  },
);

whereMongoRuns(test)('a standalone server that is killed right after a grant keeps the lock', async () => {
  const server = await startMongo();
  closeLater({ close: () => server.stop() });
  const [holder, other] = [serviceOn({ url: server.url }), serviceOn({ url: server.url })];
  // The server also writes its journal periodically, so a single round would often pass by chance.
  for (let round = 0; round < 12; round++) {
    const lock = await holder.acquire('k');
    await server.kill();
    await server.start();
    expect(await other.tryAcquire('k')).toBeNull();
    await lock.release();
  }
});
