import { rivals } from '../contenders/redis/index.mjs';
import { guard } from '../report.mjs';
import { openGrowth } from '../systems/growth.mjs';
import { openMongo } from '../systems/mongodb.mjs';
import { openRedis } from '../systems/redis.mjs';
import { openMysql, openPostgres } from '../systems/sql.mjs';
import { openStores } from '../systems/stores.mjs';
import { openZooKeeper } from '../systems/zookeeper.mjs';
import { renewal, waiting } from './background-commands.mjs';
import { burstCases } from './bursts.mjs';
import { fleetCases } from './fleets.mjs';
import { growthCases } from './growth.mjs';
import { handOver, hotKey, nextInLine } from './hot-key.mjs';
import { mongoCases } from './mongodb.mjs';
import { releaseCases } from './release.mjs';
import { route, unlockedRoute } from './route.mjs';
import { sqlCases } from './sql.mjs';
import { againstRivals, freeLock, uncontended } from './uncontended.mjs';

const LATENCY = '0.5 ms away';
const floor = { library: 'floor', name: 'floor' };
const curator = { library: 'curator', name: 'Curator' };
const bares = ['bare', 'bare (Java)'];

/**
 * The benchmark cases, grouped by their section in results.md. The keys are the names that the `--only` option accepts.
 * Each case resolves to `{ rows, tables?, problems? }`.
 */
export const systems = {
  redis: {
    title: 'Redis and SQLite',
    open: openRedis,
    cases: {
      'cycle-latency': async (bench) =>
        againstRivals(await bench.withLatency(), { title: `Uncontended, sequential, ${LATENCY}`, rivals }),
      'handover-latency': async (bench) =>
        handOver(await bench.withLatency(), {
          title: `Hot key, 8 processes × 1, 1 ms critical section, ${LATENCY}`,
          processes: 8,
          sectionMs: 1,
          goal: 2.1,
        }),
      unlocked: (bench) => unlockedRoute(bench, { title: 'Nest route without a lock, 32 connections', goal: 0.95 }),
      route: (bench) => route(bench, { title: 'Nest route, 32 connections', goal: 1 }),
      'route-interceptor': (bench) =>
        route(bench, {
          title: 'Nest route with another global interceptor, 32 connections',
          flags: ['--interceptor'],
          goal: 1,
        }),
      cycle: (bench) =>
        freeLock(bench, {
          title: 'Uncontended, sequential',
          rivals,
          goal: guard(0.35),
          unconfirmedGoal: guard(0.45),
          fileGoal: guard(0.75),
        }),
      next: (bench) => nextInLine(bench, { title: 'Wait of the second of two callers', sectionMs: 25 }),
      keys: (bench) =>
        uncontended(bench, {
          title: 'Uncontended, 64 concurrent',
          keys: 64,
          goal: guard(0.45),
          against: floor,
          rivals: ['bare', ...rivals],
        }),
      process: (bench) =>
        hotKey(bench, { title: 'Hot key, 1 process × 50', processes: 1, waiters: 50, goal: guard(25) }),
      processes: (bench) =>
        hotKey(bench, { title: 'Hot key, 4 processes × 25', processes: 4, waiters: 25, goal: guard(8), waitGoal: 0.2 }),
      handover: (bench) => handOver(bench, { title: 'Hot key, 8 processes × 1', processes: 8, goal: 2.1 }),
      waiting: (bench) =>
        waiting(bench, { title: 'Held lock, 1,000 waiters in 4 processes', processes: 4, waiters: 1_000, goal: 1 }),
      renewal: (bench) => renewal(bench, { title: '10,000 held locks, per TTL', locks: 10_000, goal: 300 }),
    },
  },
  zookeeper: {
    title: 'ZooKeeper',
    open: openZooKeeper,
    cases: {
      'zookeeper-cycle': (bench) =>
        uncontended(bench, {
          title: 'Uncontended, sequential',
          keys: 1,
          goal: 1.1,
          against: curator,
          rivals: bares,
        }),
      'zookeeper-keys': (bench) =>
        uncontended(bench, {
          title: 'Uncontended, 64 concurrent',
          keys: 64,
          against: curator,
          rivals: bares,
        }),
      'zookeeper-process': (bench) =>
        hotKey(bench, { title: 'Hot key, 1 process × 50', processes: 1, waiters: 50, goal: 5 }),
      'zookeeper-processes': (bench) =>
        hotKey(bench, { title: 'Hot key, 4 processes × 25', processes: 4, waiters: 25 }),
    },
  },
  postgres: { title: 'PostgreSQL', open: openPostgres, cases: sqlCases('postgres') },
  mysql: { title: 'MariaDB', open: openMysql, cases: sqlCases('mysql') },
  growth: { title: 'Growth', open: openGrowth, cases: growthCases },
  mongodb: { title: 'MongoDB', open: openMongo, cases: mongoCases },
  bursts: { title: 'Bursts', open: openStores, cases: burstCases },
  fleets: { title: 'Fleets', open: openStores, cases: fleetCases },
  release: { title: 'Comparison with a release', open: openStores, cases: releaseCases },
};
