// Plants a fault in each check that compares two versions, to show that the check can fail.
import { setTimeout as sleep } from 'node:timers/promises';
import { type LockBackend, LockUnavailableError, memoryBackend } from 'nestlock';
import { faultyBackend } from 'nestlock/testing';
import { deriveClaim } from '../../lib/testing/derive-claim';
import { compareAnswers } from './compare-answers';
import { closeAll, countHolders, expectHandover, join, type Member } from './service';
import { expectReaderIsServed } from './starvation';
import { testVersionPairs } from './version-pairs';
import { present, releases, type Version } from './versions';

afterEach(closeAll);

const memberOn = (backend: LockBackend): Promise<Member> => join(present, backend);

function withAcquire(store: LockBackend, acquire: LockBackend['acquire']): LockBackend {
  return { name: store.name, renew: (grants) => store.renew(grants), acquire };
}

describe('testVersionPairs', () => {
  /** Returns the tests that `testVersionPairs` declares, instead of passing them to Jest. */
  function testsOf(...args: Parameters<typeof testVersionPairs>): (() => Promise<void>)[] {
    const declare = jest.spyOn(globalThis, 'it').mockImplementation(() => undefined);
    try {
      testVersionPairs(...args);
      return declare.mock.calls.map(([, body]) => body as () => Promise<void>);
    } finally {
      declare.mockRestore();
    }
  }

  test.each([
    ['lack the feature', 'no such feature'],
    ['have the same fault', 'two holders'],
  ])('fails in both orders, even if earlier releases %s', async (_, earlierError) => {
    const last = releases.at(-1)!;
    const play = async (...versions: Version[]): Promise<void> => {
      if (versions.some((version) => version !== present && version !== last)) throw new Error(earlierError);
      if (versions[0] !== versions[1]) throw new Error('two holders');
    };

    const tests = testsOf('a scenario', play, [last]);

    expect(tests).toHaveLength(2);
    for (const run of tests) await expect(run()).rejects.toThrow('two holders');
  });
});

describe('compareAnswers', () => {
  const ONE = { check: { value: '1' } };
  const TWO = { check: { value: '2' } };
  const THROWS = { check: { error: 'timeout' } };

  test.each([
    ['equal results', ONE, ONE, []],
    ['a new export', {}, ONE, []],
    ['a known difference', ONE, TWO, ['check']],
    ['a known error of the release', THROWS, ONE, ['check']],
  ])('accepts %s', (_, released, now, known) => {
    expect(compareAnswers(released, now, known)).toEqual([]);
  });

  test.each([
    ['another result', ONE, TWO, []],
    ['a removed export', ONE, {}, []],
    ['an error of the release', THROWS, ONE, []],
    ['an error of the present version', ONE, THROWS, []],
    ['an error of both versions', THROWS, THROWS, []],
    ['an error of the present version, despite a known difference', ONE, THROWS, ['check']],
    ['a known difference that has disappeared', ONE, ONE, ['check']],
    ['a known difference of a check that the release did not run', {}, ONE, ['check']],
  ])('reports %s', (_, released, now, known) => {
    expect(compareAnswers(released, now, known)).toEqual([expect.stringMatching(/^check: /)]);
  });
});

test('countHolders does not count an error as exclusion', async () => {
  const failure = new LockUnavailableError('no such table');
  const failing = faultyBackend(memoryBackend(), { acquire: { reject: failure } });
  const members = [await memberOn(memoryBackend()), await memberOn(failing)];
  await expect(countHolders(members, 'key')).rejects.toThrow('no such table');
});

describe('expectHandover', () => {
  test('fails if the waiter is a second holder in only the first attempt', async () => {
    const store = memoryBackend();
    const stores = [memoryBackend()];
    const waiter = withAcquire(store, (claim) => (stores.shift() ?? store).acquire(claim));
    await expect(expectHandover(await memberOn(store), await memberOn(waiter))).rejects.toThrow('has as well');
  });

  test('fails if the waiter times out in only the first attempt', async () => {
    const store = memoryBackend();
    const [holder, waiter] = [await memberOn(store), await memberOn(store)];
    jest.spyOn(waiter, 'hold').mockImplementationOnce(async (key) => {
      await waiter.locks.acquire(key).then((lock) => lock.release());
      return undefined;
    });
    await expect(expectHandover(holder, waiter)).rejects.toThrow('never got a lock');
  });

  test('fails if the waiter is late in every attempt', async () => {
    const store = memoryBackend();
    const waiter = faultyBackend(store, { acquire: { delayReply: 1_100 } });
    await expect(expectHandover(await memberOn(store), await memberOn(waiter))).rejects.toThrow('only after');
  });
});

test('expectReaderIsServed fails if writers starve the reader in more rounds than allowed', async () => {
  const store = memoryBackend();
  const polling = withAcquire(store, async (claim) => {
    for (;;) {
      const grant = await store.acquire(deriveClaim(claim, { wait: false }));
      if (grant) return grant;
      await sleep(20);
    }
  });
  const writers = [await memberOn(store), await memberOn(store)];
  await expect(expectReaderIsServed(await memberOn(polling), writers, 1)).rejects.toThrow('in 2 of 2 rounds');
});
