// The timing of heartbeats, renewals and moves to another server. ensemble.test.ts and the shared fault cases use real servers.
import { EventEmitter } from 'node:events';
import { Addresses } from '../../../../lib/backends/zookeeper/addresses';
import type { ClaimNode } from '../../../../lib/backends/zookeeper/claim-node';
import { Code, CONNECTED } from '../../../../lib/backends/zookeeper/client';
import type { Driver } from '../../../../lib/backends/zookeeper/driver';
import { ZooKeeperGrant } from '../../../../lib/backends/zookeeper/grant';
import { resolveZooKeeperOptions } from '../../../../lib/backends/zookeeper/options';
import { Session } from '../../../../lib/backends/zookeeper/session';
import type { LockBackend } from '../../../../lib/core/backend';
import { LockService } from '../../../../lib/core/lock-service';
import type { AcquireOptions } from '../../../../lib/core/options';
import { sleep } from '../../../../lib/core/runtime/clock';
import { FakeClock } from '../../../../lib/testing';

jest.mock('node:dns/promises', () => ({ lookup: async (address: string) => [{ address }] }));

const TIMEOUT = 10_000;
/** When a lock is acquired or a fault begins, in ms. The times cover one interval between heartbeats. */
const OFFSETS = [0, 400, 800, 1_200, 1_600];

/** Opens a session whose driver replies after the delays in `delays`, in ms. */
async function open() {
  const clock = new FakeClock();
  const delays = { write: 2, probe: 2 };
  const clients: Client[] = [];
  const counts = { writes: 0, endedSessions: 0 };
  class Client extends EventEmitter {
    state = CONNECTED;
    timeout = TIMEOUT;
    client_id = '1';
    isSilent = false;
    readonly #pending = new Set<(code: number) => void>();

    init(): void {
      clients.push(this);
      clock.setTimeout(() => this.emit('connect'), 2);
    }
    a_set(_path: string, _data: string, _version: number, done: (code: number) => void): number {
      counts.writes++;
      this.#pending.add(done);
      clock.setTimeout(() => !this.isSilent && this.#pending.delete(done) && done(Code.ok), delays.write);
      return Code.ok;
    }
    a_get(): number {
      return Code.ok;
    }
    a_sync(_path: string, done: (code: number) => void): number {
      done(Code.ok);
      return Code.ok;
    }
    set_servers(): void {
      this.state = 0;
    }
    close(): void {
      if (this.state === CONNECTED) counts.endedSessions++;
      for (const done of this.#pending) done(Code.closing);
      this.#pending.clear();
    }
  }
  jest.spyOn(Addresses.prototype, 'selectResponsive').mockImplementation(() => sleep(clock, delays.probe));
  const session = new Session(Client as unknown as Driver, resolveZooKeeperOptions('zk1,zk2'), clock, () => {});
  const node = { session, path: '/k' } as ClaimNode;
  const backend: LockBackend = {
    name: 'zookeeper',
    clock,
    acquire: async (claim) =>
      new ZooKeeperGrant({ release: async () => 'released' }, node, claim, { names: [], zxid: 1, grants: 0 }),
    renew: async () => [await session.renew()],
  };
  await clock.advance(3 * TIMEOUT);
  const acquire = (options: AcquireOptions = {}) =>
    new LockService({ backend, warn: () => undefined }).acquire('k', options);
  return { clock, delays, clients, counts, session, acquire };
}

afterEach(() => void jest.restoreAllMocks());

describe.each(OFFSETS)('%i ms after a heartbeat', (offset) => {
  test('a new lock always has as much time left as its session, and needs no further heartbeats', async () => {
    const { clock, counts, acquire } = await open();
    await clock.advance(offset);
    const lock = await acquire();
    counts.writes = 0;
    let least = Infinity;
    for (let time = 0; time < 3 * TIMEOUT; time += 50) {
      await clock.advance(50);
      least = Math.min(least, lock.remainingTime());
    }
    expect(least).toBeGreaterThan(0.48 * TIMEOUT);
    expect(counts.writes).toBeLessThanOrEqual(3 * 6);
  });

  test('a server goes silent: the session moves, and the lock is kept', async () => {
    const { clock, clients, counts, acquire } = await open();
    const lock = await acquire();
    await clock.advance(TIMEOUT + offset);
    clients[0]!.isSilent = true;
    await clock.advance(2 * TIMEOUT);
    expect([lock.held, clients.length, counts.endedSessions]).toEqual([true, 2, 0]);
    clients[1]!.isSilent = true;
    await clock.advance(2 * TIMEOUT);
    expect([lock.held, clients.length, counts.endedSessions]).toEqual([true, 3, 0]);
  });
});

test.each([2_000, 4_000, 4_400, 4_900, 5_200])(
  'a lock always has a third of the session timeout left, although a lock with a ttl of %i ms shifts the heartbeats',
  async (ttl) => {
    const { clock, acquire } = await open();
    const lock = await acquire();
    let least = Infinity;
    for (let time = 0; time < 3 * TIMEOUT; time += 50) {
      if (time === TIMEOUT) await acquire({ ttl });
      await clock.advance(50);
      least = Math.min(least, lock.remainingTime());
    }
    expect(least).toBeGreaterThan(TIMEOUT / 3);
  },
);

test('a heartbeat does not revive a lock that has expired during a pause', async () => {
  const { clock, session, acquire } = await open();
  const lock = await acquire();
  clock.stall(lock.remainingTime());
  jest.spyOn(session, 'validUntil', 'get').mockReturnValue(clock.now() + TIMEOUT);
  for (const grant of session.grants) grant.onRenewed();
  expect(lock.held).toBe(false);
});

test('a slow network causes no reconnection', async () => {
  const { clock, delays, clients } = await open();
  delays.write = delays.probe = 2_500;
  await clock.advance(6 * TIMEOUT);
  expect(clients).toHaveLength(1);
});

test('slow writes on all servers cause one reconnection', async () => {
  const { clock, delays, clients } = await open();
  delays.write = 2_500;
  await clock.advance(12 * TIMEOUT);
  expect(clients).toHaveLength(2);
});

test('a heartbeat behind a backlog causes no reconnection while other replies arrive', async () => {
  const { clock, delays, clients, session } = await open();
  delays.write = 4_000;
  for (let time = 0; time < TIMEOUT; time += 500) await Promise.all([session.requests.sync('/'), clock.advance(500)]);
  expect(clients).toHaveLength(1);
});

test('the session stays if the driver does not close its socket, since closing the client would end the session', async () => {
  const { clock, clients, counts } = await open();
  Object.assign(clients[0]!, { isSilent: true, set_servers() {} });
  await clock.advance(TIMEOUT);
  expect([clients.length, counts.endedSessions]).toEqual([1, 0]);
});
