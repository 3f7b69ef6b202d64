import { javaWithCurator } from '../backends/zookeeper/interop/curator';
import { pythonWithKazoo } from '../backends/zookeeper/interop/kazoo';
import { movableClock } from './servers/clock';
import { mariaDbPrograms } from './servers/mariadb';
import { mongoProgram } from './servers/mongodb-program';
import { ipProgram } from './servers/network';
import { pgBouncerProgram } from './servers/pgbouncer';
import { postgresProgram } from './servers/postgres';
import { redisProgram } from './servers/redis';
import { javaWithZooKeeper } from './servers/zookeeper';

const NEEDED = [
  ...[redisProgram, javaWithZooKeeper, postgresProgram, mariaDbPrograms, pgBouncerProgram, mongoProgram],
  ...[movableClock, ipProgram, javaWithCurator, pythonWithKazoo],
];

/**
 * Before all tests, since installing may take longer than a test may. Tests that are run by themselves install what they need
 * when they come to it. Programs that cannot be installed are listed here, and fail only the tests that need them.
 */
export default async function install(): Promise<void> {
  if (process.env['NESTLOCK_TEST_SERVERS'] !== 'install') return;
  const results = await Promise.allSettled(NEEDED.map((find) => find()));
  const missing = results.flatMap((result) => (result.status === 'rejected' ? [(result.reason as Error).message] : []));
  for (const message of new Set(missing)) process.stderr.write(`${message}\n`);
}
