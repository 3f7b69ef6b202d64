// Prints the versions of the components that the arguments name, as JSON. Runs in a row's environment, starts the servers and loads
// the drivers as the tests do, and asks each server for its product and version.
import { startMariaDb } from '../../support/servers/mariadb';
import { startMongo } from '../../support/servers/mongodb';
import { packageVersion } from '../../support/servers/package-version';
import { startPostgres } from '../../support/servers/postgres';
import { startRabbitMq } from '../../support/servers/rabbitmq';
import { startRedis } from '../../support/servers/redis';
import { startZooKeeper } from '../../support/servers/zookeeper';
import { type Component, importName, isDriver, type Versions } from './components';

const numberIn = (text: string): string => /\d+(\.\d+)+/.exec(text)![0];

async function ask<S extends { stop(): Promise<void> }>(
  starting: Promise<S>,
  question: (server: S) => Promise<Versions>,
): Promise<Versions> {
  const server = await starting;
  return question(server).finally(() => server.stop());
}

async function probe(component: Component): Promise<Versions> {
  if (isDriver(component)) {
    module.require(importName(component)); // fails if the driver was compiled for another Node.js
    return { [component]: packageVersion(importName(component)) };
  }
  switch (component) {
    case 'Node.js':
      return { 'Node.js': process.versions.node };
    case 'node:sqlite':
      return { 'node:sqlite': `(SQLite ${process.versions['sqlite']})` };
    case 'Nest':
      return { Nest: packageVersion('@nestjs/core') };
    case '@nestjs/schedule':
      return { [component]: packageVersion(component) };
    case 'Redis':
    case 'Valkey':
      return ask(startRedis(), async (server) => {
        const info = (await server.command('info', 'server')) as string;
        const valkey = /^valkey_version:(\S+)/m.exec(info); // check for Valkey first, because it also reports a redis_version
        return valkey ? { Valkey: valkey[1]! } : { Redis: /^redis_version:(\S+)/m.exec(info)![1]! };
      });
    case 'PostgreSQL':
      return ask(startPostgres(), async (server) => {
        const [row] = await server.query<{ version: string }>('SELECT version() AS version');
        return { PostgreSQL: numberIn(row!.version) };
      });
    case 'MySQL':
      return ask(startMariaDb(), async (server) => {
        const [row] = await server.query<{ version: string }>('SELECT VERSION() AS version');
        return /mariadb/i.test(row!.version) ? {} : { MySQL: numberIn(row!.version) };
      });
    case 'MongoDB':
      return ask(startMongo(), async (server) => ({
        MongoDB: (await server.command({ buildInfo: 1 }))['version'] as string,
      }));
    case 'RabbitMQ':
      return ask(startRabbitMq(), async (server) => ({ RabbitMQ: /RabbitMQ (\d[\d.]+)/.exec(server.log())![1]! }));
    case 'ZooKeeper':
      return ask(startZooKeeper(), async (server) => ({ ZooKeeper: numberIn(await server.fourLetter('srvr')) }));
  }
}

void Promise.all((process.argv.slice(2) as Component[]).map(probe)).then((versions) =>
  console.log(JSON.stringify(Object.assign({}, ...versions))),
);
