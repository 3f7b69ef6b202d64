// Plants a fault beside each situation in which the invariants are relaxed, and expects a violation.
import { prepareCopies } from './copies';
import { play } from './play';
import type { CallSpec, Fault, Program } from './program';
import { prepareLua } from './stores/lua';
import { RedisStore } from './stores/redis';
import { RedisClient } from './stores/redis-client';
import { RedisServer } from './stores/redis-server';
import { VersionedMap } from './stores/store';
import { Instance } from './system';

beforeAll(() => Promise.all([prepareCopies(), prepareLua()]));
afterEach(() => jest.restoreAllMocks());

function callOf(op: CallSpec['op'], at: number, more: Partial<CallSpec> = {}): CallSpec {
  return { op, at, by: 0, keys: ['a'], lasts: 500, options: {}, ...more };
}

function faultOf(kind: Fault['kind']): Fault {
  return { kind, at: 0, by: 0, ms: 10 };
}

/** Returns the invariants that a program on Redis violates. */
async function violationsOf(parts: Partial<Program>): Promise<string[]> {
  const base = { seed: 1, processes: 2, latency: 1, settings: { ttl: 3_000 }, calls: [], faults: [] };
  const { violations } = await play({ ...base, store: 'redis', ...parts });
  return [...violations.keys()];
}

describe('two holders are a violation', () => {
  const RIVALS = [0, 1].map((by) => callOf('run', 5_000, { by, options: { waitTimeout: 10_000 } }));
  const resumes = [0, 1].map((by) => callOf('resume', 0, { by, lasts: 6_000 }));

  it.each<[string, Partial<Program>]>([
    ['after a force-release', { calls: [callOf('free', 0)] }],
    ['during the force-release of another key', { calls: [callOf('free', 5_000, { keys: ['b'] })] }],
    ['after the store has lost its data', { faults: [faultOf('wipe')] }],
    ["after a jump of the store's clock", { faults: [faultOf('clock-forward')] }],
    ['after a process was frozen', { faults: [faultOf('freeze')] }],
    ['if one of them runs the previous release', { isMixed: true }],
    [
      'beside overlapping attempts to resume another lock',
      { calls: [callOf('ticket', 0, { keys: ['b'], keeps: 9_000, inner: resumes })] },
    ],
  ])('%s', async (_, parts) => {
    const program = { ...parts, calls: [...(parts.calls ?? []), ...RIVALS] };
    expect(await violationsOf(program)).toEqual([]);

    // Give each connection its own server, so that both rivals get the lock.
    jest.spyOn(RedisStore.prototype, 'serverFor').mockImplementation(function (this: RedisStore) {
      return new RedisServer(this, new VersionedMap(this.world), 0);
    });
    expect(await violationsOf(program)).toContain('two holders');
  });
});

describe('a programming error is a violation', () => {
  it.each([
    ['as the cause of an outage', 'run', 'wrapped exception'],
    ['in a leader election, which only logs errors', 'lead', 'logged exception'],
  ] as const)('%s', async (_, op, invariant) => {
    const program = { calls: [callOf(op, 100, { keeps: 9_000 })], faults: [faultOf('cut')] };
    expect(await violationsOf(program)).toEqual([]);

    for (const method of ['eval', 'evalsha'] as const)
      jest.spyOn(RedisClient.prototype, method).mockRejectedValue(new TypeError('planted is not a function'));
    expect(await violationsOf(program)).toContain(invariant);
  });

  it('in the release at the end of a request', async () => {
    const program = { calls: [callOf('request', 0)] };
    expect(await violationsOf(program)).toEqual([]);

    const { handleRequest } = Instance.prototype;
    jest.spyOn(Instance.prototype, 'handleRequest').mockImplementation(function (this: Instance, handle) {
      const [retained, result] = handleRequest.call(this, handle);
      const release = retained.release.bind(retained);
      retained.release = () => release().then(() => Promise.reject(new TypeError('planted')));
      return [retained, result];
    });
    expect(await violationsOf(program)).toEqual(['unexpected error']);
  });
});
