// Pins the names of the markers of `@OncePerTick`, which are the same since 0.2.0. Do not change them. A marker is an ephemeral node, so
// it matters only while a process of the earlier release is running.
import { testStoredTicks } from '../../compat/stored-data/ticks';
import { operatorOn, serviceOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();

const NODES = [
  '/nestlock',
  '/nestlock/nestlock:report@2023-11-14T03:00:00.000Z',
  '/nestlock/nestlock:report@2023-11-14T03:00:00.000Z/_c_486cfe1a-c5c0-42e1-9ac6-eeed0cfbbc54-__WRIT__0000000000',
  '/nestlock/nestlock:cleanup@2023-11-14T00:00:00.000Z',
  '/nestlock/nestlock:cleanup@2023-11-14T00:00:00.000Z/_c_3ceb0ff5-b602-45cc-a9ed-04e55aff319a-__WRIT__0000000000',
];

/** The flags of a persistent node, which stands in for the ephemeral node of a running process. */
const PERSISTENT = 0;

beforeAll(async () => {
  const operator = await operatorOn(zookeeper.server);
  for (const path of NODES) await operator.create(path, '', PERSISTENT);
});

// Each test lasts as long as the session timeout, because the marker of the new tick keeps the session open.
testStoredTicks(() => {
  const target = { connect: zookeeper.server.connectString, sessionTimeout: '15s', commandTimeout: '30s' };
  return serviceOn(target, { ttl: '15s' });
});
