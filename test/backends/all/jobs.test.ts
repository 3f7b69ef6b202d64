// `@OncePerTick` on a real server of each kind.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { join } from 'node:path';
import { contended, closeLater, gate, recordJobEvents } from '../../nest/support';
import { spawnScript } from '../../support/processes/spawn';
import { until } from '../../support/servers/until';
import { type JobSetup, startInstance } from './job.fixture';
import { type Place, type Store, STORES } from '../../support/faults/stores';

const GAP = 10_000;

/** Much longer than any wait of these tests, in ms. */
const LONG_TTL = 600_000;

const nothing = (): void => undefined;

const fail = (): never => {
  throw new Error('failed');
};

jest.setTimeout(120_000);

const events = recordJobEvents();

describe.each(Object.entries<Store>(STORES).filter(([, store]) => !store.isSkipped))('%s', (name, store) => {
  const isTransaction = name.endsWith('-transaction');
  let server: Place;
  let first: number;
  beforeAll(async () => (server = await store.start()));
  afterAll(() => server.stop());
  beforeEach(() => (first = Math.floor(Date.now() / GAP) * GAP));
  afterEach(() => jest.restoreAllMocks());

  /** Returns the time `delay` ms after a cron tick. The default is so late that the lock stays held for only 0.1 s after the run. */
  const timeOf = (tick: number, delay = 4_900): number => first + tick * GAP + delay;
  const setTime = (time: number): unknown => jest.spyOn(Date, 'now').mockReturnValue(time);

  async function fleet({ takeover = false } = {}) {
    const choice = store.connect(server, { ttl: 40_000, commandTimeout: 20_000 });
    if (isTransaction) Object.assign(choice[1], { maxConnections: 1 });
    const setup: JobSetup = { choice, prefix: `${randomUUID()}:`, ttl: LONG_TTL, takeover };
    const start = async () => {
      const instance = await startInstance(setup);
      closeLater(instance.app);
      return instance;
    };
    const [a, b] = [await start(), await start()];
    const released = (key = 'cron') =>
      until('the release', async () => (await b.locks.tryRun(key, nothing)).ran, 30_000);
    /** Runs tick 0 in a child process, and kills that process during or after the run. */
    const runAndKill = async (when: 'during' | 'after', beforeKill: () => unknown = nothing): Promise<void> => {
      const args = JSON.stringify([
        { ...setup, ...(when === 'during' && { ttl: 3_000 }) },
        timeOf(0, 4_000),
        when === 'during',
      ]);
      const child = spawnScript(join(__dirname, 'job.fixture.ts'), [args]);
      await once(child, 'message');
      await beforeKill();
      child.kill('SIGKILL');
      await once(child, 'exit');
    };
    return { a, b, setup, start, released, runAndKill };
  }

  it('each tick runs once, with concurrent and late instances, through a rolling restart', async () => {
    const { a, b, start, released } = await fleet();
    const all = [a, await start()];
    for (let tick = 0; tick < 3; tick++) {
      setTime(timeOf(tick));
      const results = await Promise.all(all.map(({ jobs }) => jobs.cron(nothing)));
      expect(results.filter(Boolean)).toEqual([true]);
      const runner = results.indexOf(true);
      await all[runner]!.app.close();
      all[runner] = await start();
      await released();
      setTime(timeOf(tick, 9_000));
      expect(await b.jobs.cron(nothing)).toBeUndefined();
    }
  });

  it('a tick during a run is skipped, and a failed run is repeated only if it was rolled back', async () => {
    const { a, b, released } = await fleet();
    const [started, finish] = [gate(), gate()];
    setTime(timeOf(0));
    const run = a.jobs.cron(() => (started.open(), finish.passed.then(fail)));
    await started.passed;
    for (const tick of [0, 1]) {
      setTime(timeOf(tick, 9_500)); // shortens the wait for the record
      expect(await b.jobs.cron(nothing)).toBeUndefined();
    }
    finish.open();
    await expect(run).rejects.toThrow('failed');
    expect(events.map(({ outcome }) => outcome)).toEqual(['skipped', 'overlapped', 'failed']);
    await released();
    setTime(timeOf(0));
    expect(await b.jobs.cron(nothing)).toBe(isTransaction || undefined);
  });

  it('a process that is killed after its run costs no tick', async () => {
    const { a, released, runAndKill } = await fleet();
    await runAndKill('after');
    await released();
    setTime(timeOf(1));
    expect(await a.jobs.cron(nothing)).toBe(true);
  });

  it('an @Interval job runs once per interval', async () => {
    const { a, b, released } = await fleet();
    const results = [];
    for (const [{ jobs }, time] of [
      [a, 100],
      [b, 1_200],
      [b, 2_150],
      [a, 3_800],
    ] as const) {
      setTime(first + time);
      results.push(await jobs.interval());
      await released('interval');
    }
    expect(results).toEqual([true, undefined, true, undefined]);
  });

  if (name === 'zookeeper') {
    it('takeover fails the boot', async () => {
      await expect(fleet({ takeover: true })).rejects.toThrow('The option "takeover" of Jobs.cron cannot be used');
    });
    return;
  }

  it('with takeover, another instance repeats a crashed run', async () => {
    const { a, b, setup, runAndKill } = await fleet({ takeover: true });
    let waiter!: Promise<unknown>;
    let waited = 0;
    await runAndKill('during', () => {
      setTime(timeOf(0, 0));
      const isWaiting = contended(`${setup.prefix}cron`);
      const since = performance.now();
      waiter = a.jobs.cron(nothing).finally(() => (waited = performance.now() - since));
      return Promise.race([isWaiting, waiter]);
    });
    if (!(await waiter)) {
      // On a busy machine, the next tick can end the wait before the crashed run's lock expires.
      expect(waited).toBeGreaterThan(0.9 * GAP);
      await until('the takeover', () => a.jobs.cron(nothing), 30_000);
    }
    expect(await b.jobs.cron(nothing)).toBeUndefined();
  });

  it('shares its record with once()', async () => {
    const { a, b, released } = await fleet();
    const earlier = async () => (await b.locks.once('cron', nothing, { remember: '1h' })).ran;
    expect(await earlier()).toBe(true);
    setTime(timeOf(0));
    expect(await a.jobs.cron(nothing)).toBeUndefined();
    await b.locks.forget('cron');
    expect(await a.jobs.cron(nothing)).toBe(true);
    await released();
    expect(await earlier()).toBe(false);
  });

  if (isTransaction) return;

  it('keeps the lock after a short run', async () => {
    const { a, b } = await fleet();
    setTime(timeOf(0, 4_000));
    const start = performance.now();
    expect(await a.jobs.cron(nothing)).toBe(true);
    await b.locks.run('cron', nothing, { waitTimeout: '30s' });
    expect(performance.now() - start).toBeGreaterThan(950);
  });
});
