import type ZooKeeper from 'zookeeper';
import { until } from '../../support/servers/until';
import { serviceOn, useZooKeeper } from './support';

// Simulates a release of the driver that has renamed the undocumented options that continue a session.
jest.mock('zookeeper', () => {
  const Client = jest.requireActual<typeof ZooKeeper>('zookeeper');
  return class extends Client {
    constructor(config: object) {
      super({ ...config, client_id: undefined, client_password: undefined });
    }
  };
});

const zookeeper = useZooKeeper();

it('a lock is lost if the driver reconnects with a new session', async () => {
  const { server } = zookeeper;
  const service = await serviceOn({ connect: server.connectString, sessionTimeout: 20_000 });
  const lock = await service.acquire('k');
  const { signal } = lock;
  await server.kill();
  await server.start();
  await until('the loss of the lock', () => signal.aborted);
  expect((signal.reason as Error).cause).toMatchObject({
    message: expect.stringContaining('"zookeeper" did not continue the session') as string,
  });
});
