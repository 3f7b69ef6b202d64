import { dirname } from 'node:path';
import { javaWithCurator } from '../../backends/zookeeper/interop/curator';
import { pythonWithKazoo } from '../../backends/zookeeper/interop/kazoo';
import { movableClock } from './clock';
import { mariaDbPrograms } from './mariadb';
import { mongoProgram } from './mongodb-program';
import { ipProgram } from './network';
import { pgBouncerProgram } from './pgbouncer';
import { postgresProgram } from './postgres';
import { findProgram } from './program';
import { redisProgram } from './redis';
import { javaWithZooKeeper } from './zookeeper';

/** Tells the user how to install a program: with these Debian packages, or by following the advice. */
export type Remedy = { readonly packages: readonly string[] } | { readonly advice: string };

interface Program {
  /** Finds or installs the program. Rejects if that fails. */
  readonly install: () => Promise<unknown>;
  readonly remedy: Remedy;
}

/** The programs that the tests install. `PROGRAM_TESTS` in scripts/test-selection.cjs names those of `npm test`. */
export const PROGRAMS = {
  Redis: { install: redisProgram, remedy: { packages: ['redis-server'] } },
  ZooKeeper: {
    install: javaWithZooKeeper,
    remedy: { packages: ['default-jre-headless', 'libzookeeper-java', 'libslf4j-java'] },
  },
  PostgreSQL: { install: postgresProgram, remedy: { packages: ['postgresql'] } },
  MySQL: { install: mariaDbPrograms, remedy: mysqlRemedy() },
  MongoDB: {
    install: mongoProgram,
    remedy: { advice: 'Put mongod in PATH, or micromamba, which then installs MongoDB from conda-forge.' },
  },
  libfaketime: { install: movableClock, remedy: { packages: ['faketime'] } },
  PgBouncer: { install: pgBouncerProgram, remedy: { packages: ['pgbouncer'] } },
  iproute2: { install: ipProgram, remedy: { packages: ['iproute2'] } },
  Curator: { install: javaWithCurator, remedy: { packages: ['default-jdk-headless', 'libcurator-recipes-java'] } },
  kazoo: { install: pythonWithKazoo, remedy: { packages: ['python3-kazoo'] } },
} satisfies Record<string, Program>;

export type ProgramName = keyof typeof PROGRAMS;

/** Recommends MariaDB, unless the machine has MySQL, whose packages conflict with MariaDB's. */
function mysqlRemedy(): Remedy {
  const mysqld = findProgram('mysqld');
  if (!mysqld || findProgram('mariadbd')) return { packages: ['mariadb-server-core', 'mariadb-client-core'] };
  return { advice: `To test with your own MySQL, run: NESTLOCK_TEST_PROGRAMS=${dirname(mysqld)} npm test` };
}
