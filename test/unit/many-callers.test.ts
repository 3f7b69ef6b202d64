import { randomInt } from 'node:crypto';
import type { Claim } from '../../lib/core/backend';
import { Lease } from '../../lib/core/holding/lease';
import type { ResolvedOptions } from '../../lib/core/input/options';
import type { RunOptions } from '../../lib/core/options';
import { Caller } from '../../lib/core/waiting/caller';
import { Callers } from '../../lib/core/waiting/callers';
import { TTL, withMemory } from './support';

afterEach(() => jest.restoreAllMocks());

/** Makes `calls` concurrent `run()` calls. Returns the average work per call, counted as reads of caller, claim and lease objects. */
async function stepsPerCall(calls: number, optionsOf: (index: number) => RunOptions): Promise<number> {
  let steps = 0;
  const countReads = (object: object, name: string): void => {
    const value: unknown = Reflect.get(object, name);
    Object.defineProperty(object, name, { get: () => (steps++, value) });
  };
  const { locks, backend } = withMemory();
  const { wait } = Caller.prototype;
  jest.spyOn(Caller.prototype, 'wait').mockImplementation(function (this: Caller) {
    countReads(this, 'options');
    return wait.call(this);
  });
  const acquire = backend.acquire.bind(backend);
  backend.acquire = (claim: Claim) => {
    for (const name of ['options', 'permits']) countReads(claim, name);
    return acquire(claim);
  };
  const isValid = jest.spyOn(Lease.prototype, 'isValid');
  const results = await Promise.all(Array.from({ length: calls }, (_, i) => locks.run('k', () => i, optionsOf(i))));
  expect(results.at(-1)).toBe(calls - 1);
  steps += isValid.mock.calls.length;
  jest.restoreAllMocks();
  return steps / calls;
}

it.each<[string, (index: number, calls: number) => RunOptions]>([
  ['exclusive callers', () => ({})],
  ['readers', () => ({ mode: 'shared' })],
  ['callers of 5 permits', () => ({ permits: 5 })],
  ['callers with permits for half of them', (_, calls) => ({ permits: calls / 2 })],
  ['readers around a writer', (index, calls) => (index === calls / 2 ? {} : { mode: 'shared' })],
])('ten times as many %s take at most twice as many steps each', async (_, optionsOf) => {
  const few = await stepsPerCall(50, (index) => optionsOf(index, 50));
  expect(await stepsPerCall(500, (index) => optionsOf(index, 500))).toBeLessThan(2 * few);
});

it('the count of leading alike callers is correct after any arrivals and departures', () => {
  const callers = new Callers();
  const expected: Caller[] = [];
  for (let arrival = 1; arrival <= 3_000; arrival++) {
    if (expected.length > randomInt(16)) callers.delete(expected.splice(randomInt(expected.length), 1)[0]!);
    else {
      const options = { mode: 'shared', permits: 2, ttl: randomInt(4) === 0 ? 1 : 2, minHold: 0 } as ResolvedOptions;
      expected.push(Object.assign(new Caller('k', options, 0, false), { arrival }));
      callers.add(expected.at(-1)!);
    }
    if (randomInt(3) === 0) continue;
    const other = expected.findIndex(({ options }) => options.ttl !== expected[0]!.options.ttl);
    expect(callers.countCompatible()).toBe(other < 0 ? expected.length : other);
    expect(callers.toArray().map((each) => each.arrival)).toEqual(expected.map((each) => each.arrival));
  }
});

it('a reader whose lease has expired during a pause occupies no permit', async () => {
  const { locks, clock } = withMemory();
  await locks.acquire('k', { permits: 1 });
  expect(await locks.tryAcquire('k', { permits: 1 })).toBeNull();
  clock.stall(TTL);
  expect(await locks.tryAcquire('k', { permits: 1 })).not.toBeNull();
});
