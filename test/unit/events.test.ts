import { channel, subscribe, unsubscribe } from 'node:diagnostics_channel';
import { LockUnavailableError } from '../../lib/core/errors';
import { begin, type Published, recordEvents, track, TTL, withMemory, withScript } from './support';

const only = (events: Published[], name: string) => events.filter(({ channel }) => channel === name);

test('acquire and release carry key, mode, waited, held, fence, backend and instance', async () => {
  await recordEvents(async (events) => {
    const { clock, backend, locks } = withScript({ instance: 'ledger', prefix: 'p:' });
    const section = begin(locks, 'k', { mode: 'shared' });
    await clock.advance(120);
    backend.lastClaim.grant({ fence: 77n });
    await clock.advance(30);
    section.finish();
    await clock.advance(0);
    const origin = { key: 'p:k', mode: 'shared', backend: 'scripted', instance: 'ledger', fence: 77n };
    expect(events).toEqual([
      { channel: 'acquire', ...origin, waited: 120 },
      { channel: 'release', ...origin, held: 30 },
    ]);
  });
});

test('events can be logged as JSON', async () => {
  const logged: string[] = [];
  const log = (event: unknown, channel: string | symbol) => logged.push(JSON.stringify({ channel, event }));
  const names = ['acquire', 'contended', 'renew', 'lost', 'release-failed'].map((name) => `nestlock:${name}`);
  for (const name of names) subscribe(name, log);
  const { clock, backend, locks } = withScript();
  backend.grantAll().onRenew = (renewal) => renewal.confirm();
  backend.onRelease = () => Promise.reject(new Error('down'));
  const section = begin(locks, 'k');
  track(locks.acquire('k', { mode: 'shared' }));
  await clock.advance(TTL);
  section.finish();
  await clock.advance(0);
  clock.stall(TTL);
  await clock.advance(0);
  for (const name of names) unsubscribe(name, log);
  for (const name of names) expect(logged.join('\n')).toContain(`{"channel":"${name}","event":{"key":"nestlock:k"`);
  const events = logged.map((line) => (JSON.parse(line) as { event: object }).event);
  expect(events).toContainEqual(expect.objectContaining({ waited: 0, fence: String(backend.grants[0]!.fence) }));
  expect(events).toContainEqual(expect.objectContaining({ error: 'Error: down' }));
});

test('copies and clones of an event contain all of its fields', async () => {
  const copies: object[] = [];
  const copy = (event: unknown) => copies.push({ ...(event as object) }, structuredClone(event as object));
  subscribe('nestlock:acquire', copy);
  const { locks } = withMemory();
  const fence = await locks.run('k', ({ fencingToken }) => fencingToken);
  unsubscribe('nestlock:acquire', copy);
  const expected = { key: 'nestlock:k', name: undefined, mode: 'exclusive', fence, backend: 'memory', waited: 0 };
  for (const each of copies) expect(each).toStrictEqual({ ...expected, instance: undefined });
  expect(copies).toHaveLength(2);
});

test('events of the default set-up have no instance', async () => {
  await recordEvents(async (events) => {
    const { locks } = withMemory();
    await locks.run('k', () => {});
    expect(events.map(({ instance, backend }) => [instance, backend])).toEqual([
      [undefined, 'memory'],
      [undefined, 'memory'],
    ]);
  });
});

test('contended: published when the lock is held in this process, or when the store says that it is held', async () => {
  await recordEvents(async (events) => {
    const { clock, backend, locks } = withScript();
    track(locks.acquire('k'));
    expect(events).toEqual([]);
    backend.lastClaim.contended();
    backend.lastClaim.contended();
    await clock.advance(0);
    const expected = { channel: 'contended', key: 'nestlock:k', mode: 'exclusive', backend: 'scripted' };
    expect(events).toEqual([expect.objectContaining(expected)]);
    track(locks.acquire('k', { mode: 'shared' }));
    await clock.advance(0);
    expect(events[1]).toMatchObject({ ...expected, mode: 'shared' });
  });
});

test('contended: published once for each caller that waits', async () => {
  await recordEvents(async (events) => {
    const { clock, locks } = withMemory();
    const sections = [begin(locks, 'k'), begin(locks, 'k'), begin(locks, 'k')];
    for (const section of sections) {
      await clock.advance(0);
      section.finish();
    }
    await clock.advance(0);
    expect(only(events, 'contended')).toHaveLength(2);
  });
});

test('contended: not published for a free lock', async () => {
  await recordEvents(async (events) => {
    const { locks } = withMemory();
    await locks.run('k', () => {});
    expect(only(events, 'contended')).toEqual([]);
  });
});

test('renew: published only for locks whose renewal was confirmed', async () => {
  await recordEvents(async (events) => {
    const { clock, backend, locks } = withScript();
    backend.grantAll().onRenew = (renewal) => renewal.answerWith(clock.now() + TTL, undefined);
    begin(locks, 'a');
    begin(locks, 'b');
    await clock.advance(TTL / 3);
    expect(only(events, 'renew')).toEqual([
      expect.objectContaining({ key: 'nestlock:a', fence: backend.grants[0]!.fence, mode: 'exclusive' }),
    ]);
  });
});

test('lost: published once, with reason, held, fence and cause, and logged as a warning', async () => {
  await recordEvents(async (events) => {
    const { clock, backend, locks, warnings } = withScript();
    const session = new AbortController();
    backend.onAcquire = (claim) => claim.grant({ lost: session.signal });
    const section = begin(locks, 'k');
    await clock.advance(250);
    const cause = new Error('session expired');
    session.abort(cause);
    section.finish();
    await clock.advance(TTL);
    expect(only(events, 'lost')).toEqual([
      expect.objectContaining({ key: 'nestlock:k', reason: 'session', held: 250, fence: backend.lastGrant.fence, error: cause }), // prettier-ignore
    ]);
    expect(warnings).toEqual([expect.stringMatching(/"nestlock:k".*lost.*session expired/)]);
    expect(only(events, 'release')).toEqual([]);
  });
});

test.each(['expired', 'maxHold', 'shutdown'] as const)('lost: published with the reason "%s"', async (reason) => {
  await recordEvents(async (events) => {
    const { clock, locks, warnings } = withMemory({ shutdownTimeout: 0 });
    begin(locks, 'k', reason === 'maxHold' ? { maxHold: 500 } : {});
    await clock.advance(0);
    if (reason === 'expired') clock.stall(TTL);
    if (reason === 'shutdown') await locks.close();
    await clock.advance(2 * TTL);
    expect(only(events, 'lost')).toEqual([expect.objectContaining({ reason })]);
    expect(warnings).toHaveLength(1);
  });
});

test('release-failed: published instead of release', async () => {
  await recordEvents(async (events) => {
    const { backend, locks } = withScript();
    const error = new Error('down');
    backend.grantAll().onRelease = () => Promise.reject(error);
    await locks.run('k', () => {});
    expect(only(events, 'release-failed')).toEqual([expect.objectContaining({ key: 'nestlock:k', error, held: 0 })]);
    expect(only(events, 'release')).toEqual([]);
  });
});

test('a failed acquisition publishes no event', async () => {
  await recordEvents(async (events) => {
    const { backend, locks } = withScript();
    backend.onAcquire = (claim) => claim.fail(new LockUnavailableError('down'));
    await expect(locks.acquire('k')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    backend.onAcquire = (claim) => claim.refuse();
    await locks.tryAcquire('k');
    expect(events).toEqual([]);
  });
});

test('a joined section publishes no events of its own', async () => {
  await recordEvents(async (events) => {
    const { locks } = withMemory();
    await locks.run('k', () => locks.run('k', () => {}, { reentrant: true }));
    expect(events.map((event) => event.channel)).toEqual(['acquire', 'release']);
  });
});

test('a busy lock, a timeout and a body that fails cause no warning', async () => {
  const { clock, locks, warnings } = withMemory();
  const holder = begin(locks, 'k');
  await clock.advance(0);
  await locks.tryAcquire('k');
  const waiting = track(locks.acquire('k', { waitTimeout: 10 }));
  await clock.advance(10);
  holder.fail(new Error('mine'));
  await clock.advance(TTL);
  expect(waiting.state).toBe('rejected');
  expect(warnings).toEqual([]);
});

test('events are neither published nor computed while nobody subscribes', async () => {
  const publish = ['acquire', 'contended', 'renew', 'lost', 'release', 'release-failed'].map((name) =>
    jest.spyOn(channel(`nestlock:${name}`), 'publish'),
  );
  async function fencesRead(): Promise<number> {
    let reads = 0;
    const { clock, backend, locks } = withScript();
    backend.onRenew = (renewal) => renewal.confirm();
    backend.onAcquire = (claim) => {
      const grant = claim.grant();
      const { fence } = grant;
      Object.defineProperty(grant, 'fence', { get: () => (reads++, fence) });
    };
    const section = begin(locks, 'k');
    await clock.advance(TTL);
    section.finish();
    await clock.advance(0);
    backend.onRelease = () => Promise.reject(new Error('down'));
    await locks.run('k', () => {});
    return reads;
  }
  const quiet = await fencesRead();
  // `grant.fence` is read once per lock, to set the lock's fencing token, and never to build an event.
  expect(quiet).toBe(2);
  for (const spy of publish) {
    expect(spy).not.toHaveBeenCalled();
    spy.mockRestore();
  }
  const ignore = () => {};
  subscribe('nestlock:renew', ignore);
  expect(await fencesRead()).toBeGreaterThan(quiet);
  unsubscribe('nestlock:renew', ignore);
});

test('a release that fails after a loss publishes no release-failed event', async () => {
  await recordEvents(async (events) => {
    const { clock, backend, locks, warnings } = withScript();
    backend.grantAll();
    const section = begin(locks, 'k');
    await clock.advance(0);
    backend.onRelease = () => Promise.reject(new Error('down'));
    clock.stall(TTL);
    section.finish();
    await clock.advance(0);
    expect(section.error).toMatchObject({ code: 'LOCK_LOST' });
    expect(events.map(({ channel }) => channel)).toEqual(['acquire', 'lost']);
    expect(warnings).toHaveLength(1);
  });
});
