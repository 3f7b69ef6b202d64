import { Random } from '../../tools/chaos/random';
import { startMariaDb } from '../../support/servers/mariadb';
import { startMongo } from '../../support/servers/mongodb';
import { HAS_MONGO } from '../../support/servers/mongodb-program';
import { startPostgres } from '../../support/servers/postgres';
import { startRedis } from '../../support/servers/redis';
import type { BackendChoice } from '../../support/processes/backend-choice';
import { Worker } from '../../support/processes/worker';

const TRIES = 12;

test.each([
  ['redis', startRedis],
  ['postgres', startPostgres],
  ['mysql', startMariaDb],
  ...(HAS_MONGO ? [['mongodb', startMongo] as const] : []),
] as const)(
  '%s: a detached lock outlives processes that are killed or stopped, one try after the other',
  async (kind, startServer) => {
    const server = await startServer();
    const random = new Random(11);
    const choice: BackendChoice = [kind, { url: server.url }];
    const start = (): Promise<Worker> => Worker.start(choice, { ttl: '1m' });
    const workers = await Promise.all([start(), start(), start()]);
    const other = await start();
    const tried = new Set<Worker>();
    try {
      let last = BigInt(await workers[0].ask('acquire', 'export', {}));
      const ticket = await workers[0].ask('detach', 'export');
      let holder = workers[0];
      for (let i = 0; i < TRIES; i++) {
        const at = random.between(0, workers.length - 1);
        holder = workers[at]!;
        const token = BigInt(await holder.ask('resume', 'export', ticket));
        expect(token).toBeGreaterThan(last);
        last = token;
        tried.add(holder);
        expect(await other.ask('tryAcquire', 'export')).toBeUndefined();
        if (random.chance(30)) {
          tried.delete(holder);
          await holder.kill();
          workers[at] = await start();
        } else if (random.chance(30)) {
          holder.signal('SIGSTOP');
          workers[at] = await start();
        }
      }
      holder = await start();
      workers.push(holder);
      await holder.ask('resume', 'export', ticket);
      for (const earlier of tried) {
        earlier.signal('SIGCONT');
        await earlier.ask('release', 'export'); // this worker no longer holds the lock
      }
      expect(await other.ask('tryAcquire', 'export')).toBeUndefined();
      await holder.ask('release', 'export');
      expect(BigInt(await other.ask('acquire', 'export', {}))).toBeGreaterThan(last);
      await expect(other.ask('resume', 'export', ticket)).rejects.toMatchObject({ name: 'LockLostError' });
    } finally {
      await Promise.all([...tried, ...workers, other].map((worker) => worker.kill()));
      await server.stop();
    }
  },
);
