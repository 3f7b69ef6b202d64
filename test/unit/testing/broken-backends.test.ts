import { AssertionError } from 'node:assert';
import { type FakeClock, type LockBackendCapability, lockBackendCases } from '../../../lib/testing';
import { ESSENTIAL } from '../../support/conformance/case-samples';
import { BROKEN } from './broken-backends';
import { CASE_NAMES } from './case-names';
import { ALL_CAPABILITIES, memoryHarness } from '../../backends/memory/harness';
import { wrap } from './wrap-backend';

const cases = lockBackendCases(ALL_CAPABILITIES);
const RENEWING = ['a lock that is renewed outlives its ttl', 'a lock is kept for as long as its section runs'];
const allBut = (...missing: readonly LockBackendCapability[]): readonly LockBackendCapability[] =>
  ALL_CAPABILITIES.filter((capability) => !missing.includes(capability));

describe('the conformance kit', () => {
  test('each case has a name of its own', () => {
    const names = cases.map(({ name }) => name);
    expect(new Set(names).size).toBe(names.length);
  });

  test('no released case has changed its name', () => {
    const without = ALL_CAPABILITIES.flatMap((missing) => lockBackendCases(allBut(missing)));
    expect([...cases, ...without].map(({ name }) => name)).toEqual(expect.arrayContaining([...CASE_NAMES]));
  });

  test('has all cases that the variants choose by their names', () => {
    expect(cases.map(({ name }) => name)).toEqual(expect.arrayContaining([...ESSENTIAL]));
  });

  test.each(allBut('fair', 'reacquire'))('has a case about backends without %p', (missing) => {
    const rest = lockBackendCases(allBut(missing));
    expect(rest.some(({ lacks }) => lacks === missing)).toBe(true);
    expect(rest.every(({ needs }) => !needs.includes(missing))).toBe(true);
  });

  test.each(Object.entries(BROKEN))('detects a backend that %s', async (_, { change, seenBy }) => {
    const { run } = cases.find(({ name }) => name === seenBy)!;
    await run(memoryHarness());
    await expect(run(memoryHarness(change))).rejects.toThrow(AssertionError);
  });

  test.each(RENEWING)('does not blame a backend if the machine stalls for longer than a ttl: %s', async (name) => {
    let clock!: FakeClock;
    const harness = memoryHarness((store, its) => ((clock = its), store));
    let steps = 0;
    const advance = async (ms: number): Promise<void> => {
      if (ms > harness.ttl / 10 && ++steps === 2) clock.stall(2 * harness.ttl);
      await harness.advance(ms);
    };
    await cases.find((each) => each.name === name)!.run({ ...harness, advance });
    expect(steps).toBeGreaterThan(7); // the extra clock steps show that the conformance case ran again after the stall
  });

  test.each(RENEWING)(
    'does not blame a backend if the machine stalls just before the competing claim: %s',
    async (name) => {
      let claims = 0;
      const stalling = wrap((_, clock) => ({
        acquire(claim, next) {
          if (++claims === 2) clock.stall(1.2 * harness.ttl);
          return next(claim);
        },
      }));
      const harness = memoryHarness(stalling);
      await cases.find((each) => each.name === name)!.run(harness);
      expect(claims).toBeGreaterThan(5); // the case ran again after the stall
    },
  );

  test.each(RENEWING)('detects a second holder if the machine does not stall: %s', async (name) => {
    const harness = memoryHarness(BROKEN['does not exclude other claims']!.change);
    await expect(cases.find((each) => each.name === name)!.run(harness)).rejects.toThrow(
      'to be refused while it is held',
    );
  });
});
