import { javaWithCurator } from '../../backends/zookeeper/interop/curator';
import { pythonWithKazoo } from '../../backends/zookeeper/interop/kazoo';
import { movableClock } from './clock';
import { mariaDbPrograms } from './mariadb';
import { mongoProgram } from './mongodb-program';
import { ipProgram } from './network';
import { pgBouncerProgram } from './pgbouncer';
import { postgresProgram } from './postgres';
import { redisProgram } from './redis';
import { javaWithZooKeeper } from './zookeeper';

/** The installers of the programs that `npm test` needs. */
export const MAIN_PROGRAMS = [
  redisProgram,
  javaWithZooKeeper,
  postgresProgram,
  mariaDbPrograms,
  mongoProgram,
  movableClock,
];

/** The installers of the programs that `npm run test:ci` and `npm run test:all` also need. */
export const OTHER_PROGRAMS = [pgBouncerProgram, ipProgram, javaWithCurator, pythonWithKazoo];
