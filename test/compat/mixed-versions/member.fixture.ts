// Run by member.ts in a process of its own, in a project with one version of nestlock: works with locks on all stores at once.
import { readFile, writeFile } from 'node:fs/promises';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { LockService, type Lock, type LockBackend, type RunOptions } from 'nestlock';
import { mysqlBackend, transactionOf as mysqlTransactionOf } from 'nestlock/mysql';
import { postgresBackend, transactionOf } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { zookeeperBackend } from 'nestlock/zookeeper';
import { SECTIONS } from './section-count';

/** Where the fleet has its locks. */
export interface Places {
  readonly redis: string;
  readonly grace?: string;
  readonly zookeeper: string;
  /** The node of ZooKeeper that has them. */
  readonly root: string;
  readonly postgres: string;
  readonly mysql: string;
  /** A folder with a file for each thing that exclusive locks protect. */
  readonly files: string;
}

/** One section: who was in it from when to when, on the clock that all processes share, in ns. */
export interface HeldInterval {
  readonly member: string;
  readonly mode: 'exclusive' | 'shared';
  readonly permits?: number | undefined;
  readonly token: string;
  readonly from: string;
  readonly to: string;
}

const [member, places] = JSON.parse(process.argv[2]!) as [string, Places];
const PATIENT = { commandTimeout: '30s' };

/** Sections of these kinds take turns. */
const EXCLUSIVE: RunOptions = {};
const SHARED: RunOptions = { mode: 'shared' };
const PERMITTED: RunOptions = { permits: 2 };

const postgres = (strategy: 'lease' | 'transaction' | 'optimistic'): LockBackend =>
  postgresBackend({ ...PATIENT, url: places.postgres, strategy, ...(strategy === 'optimistic' && { attempts: 100 }) });
const mysql = (strategy: 'lease' | 'transaction' | 'optimistic'): LockBackend =>
  mysqlBackend({ ...PATIENT, url: places.mysql, strategy, ...(strategy === 'optimistic' && { attempts: 100 }) });

/** What each store can do. */
const stores: Readonly<Record<string, readonly [LockBackend, ...RunOptions[]]>> = {
  redis: [
    redisBackend({ ...PATIENT, url: places.redis, ...(places.grace !== undefined && { grace: places.grace }) }),
    EXCLUSIVE,
    SHARED,
    PERMITTED,
  ],
  zookeeper: [
    zookeeperBackend({ ...PATIENT, connect: places.zookeeper, root: places.root, sessionTimeout: '15s' }),
    ...[EXCLUSIVE, SHARED, PERMITTED],
  ],
  'postgres lease': [postgres('lease'), EXCLUSIVE, SHARED, PERMITTED],
  'postgres transaction': [postgres('transaction'), EXCLUSIVE],
  'postgres optimistic': [postgres('optimistic')],
  'mysql lease': [mysql('lease'), EXCLUSIVE, SHARED, PERMITTED],
  'mysql transaction': [mysql('transaction'), EXCLUSIVE, SHARED],
  'mysql optimistic': [mysql('optimistic')],
};

const services = Object.entries(stores).map(([store, [backend, ...kinds]]) => {
  const locks = new LockService({ backend, ttl: '1m', waitTimeout: '2m', warn: () => {} });
  return { store, locks, kinds };
});
const exclusiveOnes = services.filter(({ kinds }) => kinds.length > 0);

const stamp = (): string => String(process.hrtime.bigint());

async function stayIn(lock: Lock, { permits, mode = permits ? 'shared' : 'exclusive' }: RunOptions, file: string) {
  const from = stamp();
  if (mode === 'exclusive') await writeFile(file, String(Number(await readFile(file, 'utf8')) + 1));
  else await nextTurn();
  lock.assertHeld();
  return { member, mode, permits, token: String(lock.fencingToken), from, to: stamp() };
}

/** Counts up through the transaction of the lock, which is all that this strategy protects. */
async function countUp(lock: Lock, store: string): Promise<void> {
  if (store.startsWith('postgres')) {
    const client = transactionOf(lock);
    const { rows } = (await client.query('SELECT n FROM counter')) as { rows: { n: number }[] };
    await client.query(`UPDATE counter SET n = ${rows[0]!.n + 1}`);
  } else {
    const connection = mysqlTransactionOf(lock);
    const [rows] = (await connection.query('SELECT n FROM counter')) as unknown as [{ n: number }[]];
    await connection.query(`UPDATE counter SET n = ${rows[0]!.n + 1}`);
  }
}

const commands = {
  /** Many short sections on each store. */
  async load(): Promise<Record<string, HeldInterval[]>> {
    const all = services.map(async ({ store, locks, kinds }) => {
      const stays: HeldInterval[] = [];
      for (let i = 0; i < SECTIONS; i++) {
        const kind = kinds[i % kinds.length];
        if (kind) stays.push(await locks.run('hot', (lock) => stayIn(lock, kind, `${places.files}/${store}`), kind));
        else await locks.run('hot', (lock) => countUp(lock, store));
      }
      return [store, stays] as const;
    });
    return Object.fromEntries(await Promise.all(all));
  },
  /** Takes the lock on each store, and keeps it. */
  async hold(key: string): Promise<void> {
    const all = exclusiveOnes.map(({ locks }) => {
      return new Promise<void>((resolve, reject) => {
        locks.run(key, () => new Promise(() => resolve()), { ttl: '5s' }).catch(reject);
      });
    });
    await Promise.all(all);
  },
  /** Waits for the lock on each store. */
  async take(key: string): Promise<void> {
    await Promise.all(exclusiveOnes.map(({ locks }) => locks.run(key, () => undefined)));
  },
};

export type Commands = typeof commands;

process.on('message', ([name, key]: [keyof Commands, string]) => {
  commands[name](key).then(
    (value) => process.send!({ value }),
    (error: Error) => process.send!({ error: error.stack }),
  );
});
void Promise.all(services.map(({ locks }) => locks.open())).then(() => process.send!({}));
