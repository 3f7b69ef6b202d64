// Tests that a run probes the servers and passes their slow responses to the checker. The clock and the member process are
// simulated, so the load on the machine cannot change a verdict.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Entry, now } from './history';
import type { Deployment } from './deployment';
import { run } from './run';
import { MemberSupervisor } from './member-supervisor';

jest.mock('./member-supervisor');
jest.mock('./history', () => ({ ...jest.requireActual<object>('./history'), now: jest.fn() }));
// Disable the event loop monitor. It would report each jump of the simulated clock as a stall, and the checker accepts any expiry during a
// stall.
jest.mock('./stalls', () => ({ ...jest.requireActual<object>('./stalls'), onStall: () => () => {} }));

/** The server's response times, in ms. */
const [FAST, SLOW] = [50, 3_000];
const TTL = 2_000;
const UNEXPLAINED_LOSS = 'A1.1 was told that it has lost its lock (expired), for no reason';

/**
 * Returns the violations of a run whose only lock expires.
 *
 * @param before - the server's response time one minute before the lock is held, in ms
 * @param during - the server's response time while the lock is held, in ms
 */
async function violationsOf(before: number, during: number): Promise<readonly string[]> {
  let time = 0;
  let responseTime = FAST;
  let probes = 0;
  jest.mocked(now).mockImplementation(() => time);

  /**
   * Lets the server answer two probes with a response time of `ms`. Gives up after 30 sleeps rather than at a fixed time, because a busy
   * machine delays the sleeps as much as the probes.
   */
  async function respondIn(ms: number): Promise<void> {
    responseTime = ms;
    const target = probes + 2;
    for (let i = 0; i < 30 && probes < target; i++) await sleep(100);
    responseTime = FAST;
  }

  async function loseLock(): Promise<Entry[]> {
    await respondIn(before);
    time += 60_000;
    const [id, at] = ['A1.1', time];
    await respondIn(during);
    time += TTL;
    return [
      { what: 'asked', id, member: 'A1', at, keys: ['a'], shared: false, waits: true, deadline: at + TTL },
      { what: 'held', id, at, until: at + TTL, tokens: ['1'] },
      { what: 'over', id, at: time, lost: 'expired' },
      { what: 'answered', id, at: time, outcome: 'failed', error: 'LockLostError' },
    ];
  }

  jest.mocked(MemberSupervisor).mockImplementation((_, folder) => {
    const history = join(folder, 'A1.jsonl');
    // The lock expires in the last phase of the run, so the probes must continue until then.
    const end = async (): Promise<void> =>
      writeFileSync(history, (await loseLock()).map((entry) => `${JSON.stringify(entry)}\n`).join(''));
    const supervisor: Partial<MemberSupervisor> = {
      histories: [history],
      complaints: [],
      useClock: jest.fn(),
      start: jest.fn(),
      end,
    };
    return supervisor as MemberSupervisor;
  });

  const deployment: Deployment = {
    promises: { ttl: TTL },
    commandTimeout: 1_000,
    faults: {},
    link: async () => ({ backend: ['sqlite', { file: 'unused' }], wires: [] }),
    async ask() {
      probes++;
      time += responseTime;
    },
    leftovers: async () => [],
    stop: async () => undefined,
  };
  return (await run({ deployment, seed: 1, duration: 0, members: 1 })).violations;
}

describe('an expired lock in a chaos run', () => {
  it('is excused if the server was slow during the hold', async () => {
    expect(await violationsOf(FAST, SLOW)).toEqual([]);
  });

  it('is a violation if the server was always fast', async () => {
    expect(await violationsOf(FAST, FAST)).toEqual([UNEXPLAINED_LOSS]);
  });

  it('is a violation if the server had recovered long before the hold', async () => {
    expect(await violationsOf(SLOW, FAST)).toEqual([UNEXPLAINED_LOSS]);
  });
});
