import { execFileSync } from 'node:child_process';
import type ZooKeeper from 'zookeeper';
import { until } from '../../support/servers/until';
import { untilQueued, serviceOn, timed, useZooKeeper } from './support';

const zookeeper = useZooKeeper();

/** Every client that the backend creates. `endSession` needs a client's session id and password. */
const mockClients: ZooKeeper[] = [];
jest.mock('zookeeper', () => {
  return class extends jest.requireActual<typeof ZooKeeper>('zookeeper') {
    constructor(config: object) {
      super(config);
      mockClients.push(this);
    }
  };
});

/** A session timeout and ttl far longer than any delay on a busy machine, in ms. */
const LONG = 60_000;

const longService = (): ReturnType<typeof serviceOn> =>
  serviceOn({ connect: zookeeper.server.connectString, sessionTimeout: LONG }, { ttl: LONG, waitTimeout: LONG });

const CLOSE_SESSION = `
  const client = new (require('zookeeper'))(JSON.parse(process.argv[1]));
  client.once('connect', () => setImmediate(() => client.close())).init({});
`;

/**
 * Ends the newest client's session by resuming and closing it in a child process. Blocks this process meanwhile: if the original client
 * reconnected during the close, it would take the session back, or get a connection whose requests the server silently drops.
 */
function endSession(): void {
  const { client_id, client_password } = mockClients.at(-1)!;
  const config = { connect: zookeeper.server.connectString, timeout: LONG, debug_level: 0, client_id, client_password };
  execFileSync(process.execPath, ['--eval', CLOSE_SESSION, JSON.stringify(config)], { cwd: __dirname });
}

describe('when a session is closed by force', () => {
  it('the holder learns its loss at once, and can acquire the lock again', async () => {
    const { server } = zookeeper;
    const other = await longService();
    const locks = await longService();
    let waiting: Promise<bigint> | undefined;
    const run = locks.run('k', async (lock) => {
      waiting = other.run('k', async (next) => next.fencingToken);
      await untilQueued(server, 'k', 2);
      endSession();
      const took = await timed(() => until('the aborted signal', () => lock.signal.aborted));
      expect(took).toBeLessThan(LONG / 3); // long before the lock expires
      expect(lock.held).toBe(false);
      expect(await waiting).toBeGreaterThan(lock.fencingToken);
      return 'done';
    });
    await expect(run).rejects.toMatchObject({ name: 'LockLostError', reason: 'session', result: 'done' });
    await locks.run('k', async (lock) => expect(lock.fencingToken).toBeGreaterThan(await waiting!));
  });

  it('a waiter queues again, and gets the lock', async () => {
    const { server } = zookeeper;
    const [one, other] = [await longService(), await longService()];
    const lock = await one.acquire('k');
    const waiting = other.acquire('k');
    const [, before] = await untilQueued(server, 'k', 2);
    endSession();
    const [, after] = await until('another place', async () => {
      const nodes = await untilQueued(server, 'k', 2);
      return nodes[1] !== before && nodes;
    });
    expect(after).not.toBe(before);
    expect(lock.held).toBe(true);
    await lock.release();
    const next = await waiting;
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await next.release();
  });
});
