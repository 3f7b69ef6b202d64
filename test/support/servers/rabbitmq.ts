import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { freePort, HOST } from './ports';
import { chosenProgram } from './program';
import { Server, startOnFreePort } from './server';

/**
 * Starts RabbitMQ from conda-forge. AMQP, Erlang's distribution and its port mapper (epmd) all listen on free loopback ports.
 *
 * @throws Error if `rabbitmq-server` is not in NESTLOCK_TEST_PROGRAMS
 */
export async function startRabbitMq(): Promise<Server> {
  const wrapper = chosenProgram('rabbitmq-server');
  if (!wrapper)
    throw new Error('Expected rabbitmq-server in NESTLOCK_TEST_PROGRAMS. Run: npm run test:matrix -- rabbitmq');
  const bin = dirname(wrapper);
  const [epmdPort, distributionPort] = [await freePort(), await freePort()];
  const environment = (folder: string): string[] =>
    Object.entries({
      PATH: `${bin}:${process.env['PATH']}`,
      HOME: folder,
      ERL_EPMD_ADDRESS: HOST,
      ERL_EPMD_PORT: epmdPort,
      RABBITMQ_NODENAME: 'rabbit@localhost',
      RABBITMQ_DIST_PORT: distributionPort,
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '-kernel inet_dist_use_interface {127,0,0,1}',
      RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'),
      RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
      RABBITMQ_MNESIA_BASE: join(folder, 'data'),
      RABBITMQ_LOG_BASE: folder,
      RABBITMQ_LOGS: '-',
    }).map(([name, value]) => `${name}=${value}`);
  // Start epmd as a child process. Otherwise, Erlang starts it as a daemon, which outlives the test.
  const script = 'epmd & until epmd -names >/dev/null 2>&1; do sleep 0.1; done; exec "$0"';
  const server = await startOnFreePort(
    (port) =>
      new Server(
        {
          name: 'rabbitmq',
          prepare: ({ folder }) => writeFileSync(join(folder, 'rabbitmq.conf'), `listeners.tcp.1 = ${HOST}:${port}\n`),
          command: ({ folder }) => [
            'env',
            ...environment(folder),
            'sh',
            '-c',
            script,
            join(bin, '../lib/rabbitmq/sbin/rabbitmq-server'),
          ],
          ready: /Server startup complete/,
        },
        port,
      ),
  );
  const stop = server.stop.bind(server);
  // Make `stop()` kill the whole process tree first, so that Erlang's port mapper (epmd) is terminated too.
  server.stop = () => server.kill().then(stop);
  return server;
}
