import { devDependencies as mainPackages } from '../../support/packages/main/package.json';

/** The conda-forge package of each server. */
export const SERVERS = {
  Redis: 'redis-server',
  Valkey: 'valkey-server',
  PostgreSQL: 'postgresql',
  MySQL: 'mysql-server',
  MongoDB: 'mongodb',
  RabbitMQ: 'rabbitmq-server',
} as const;

interface DriverPackage {
  /** The name in the npm registry. */
  readonly name: string;
  /** The name that the tests import, if it differs. */
  readonly alias?: string;
  /** Whether the package is compiled for one version of Node.js. */
  readonly isNative?: boolean;
}

const PACKAGES = {
  ioredis: { name: 'ioredis' },
  'node-redis': { name: 'redis' },
  'node-redis 5': { name: 'redis', alias: 'redis5' },
  iovalkey: { name: 'iovalkey' },
  pg: { name: 'pg' },
  mysql2: { name: 'mysql2' },
  mongodb: { name: 'mongodb' },
  zookeeper: { name: 'zookeeper', isNative: true },
} as const;

/** The packages of the component `Nest`: those of the main tests, and the one that the test of the module order adds. */
export const NEST_PACKAGES = [
  ...Object.keys(mainPackages).filter((name) => name.startsWith('@nestjs/')),
  '@nestjs/typeorm',
];

export type Server = keyof typeof SERVERS;
export type Driver = keyof typeof PACKAGES;
export const DRIVERS: Readonly<Record<Driver, DriverPackage>> = PACKAGES;

/** A component whose version a row can choose. */
export type Installable = 'Node.js' | 'Nest' | Server | Driver;
/** ZooKeeper comes from apt, `node:sqlite` is part of Node.js, and `@nestjs/schedule` is installed with Nest. */
export type Component = Installable | '@nestjs/schedule' | 'ZooKeeper' | 'node:sqlite';

export type Versions = Partial<Record<Component, string>>;

export const isServer = (component: Component): component is Server => component in SERVERS;
export const isDriver = (component: Component): component is Driver => component in DRIVERS;

/** Returns the name that the tests import. */
export const importName = (driver: Driver): string => DRIVERS[driver].alias ?? DRIVERS[driver].name;
