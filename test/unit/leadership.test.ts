import { once } from 'node:events';
import { LockConfigError, LockKeyError, LockShutdownError, LockUnavailableError } from '../../lib/core/errors';
import type { Leadership } from '../../lib/core/leadership';
import type { Lock } from '../../lib/core/lock';
import { TTL, gate, track, withMemory, withScript } from './support';

/** Returns a leader task that runs until its signal aborts, and records its progress in `notes`. */
function work(notes: string[], name: string) {
  return async ({ signal }: Lock): Promise<void> => {
    notes.push(`${name} leads`);
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve));
    notes.push(`${name} ends: ${(signal.reason as { reason: string }).reason}`);
  };
}

test('one process leads until it stops, then the next one leads', async () => {
  const { clock, backend, locks } = withMemory();
  const { locks: other } = withMemory({ backend });
  const notes: string[] = [];
  const first = locks.lead('k', work(notes, 'first'));
  const second = other.lead('k', work(notes, 'second'));
  await clock.advance(10 * TTL);
  expect(notes).toEqual(['first leads']);
  expect([first.isLeader, second.isLeader]).toEqual([true, false]);
  const stopped = track(first.stop());
  expect(first.isLeader).toBe(false);
  await clock.advance(0);
  expect(stopped.state).toBe('fulfilled');
  expect(notes).toEqual(['first leads', 'first ends: stopped', 'second leads']);
  await Promise.all([first.stop(), second.stop()]);
  await clock.advance(TTL);
  expect(clock.pending).toBe(0);
});

test('the next process does not lead before the work of the last leader has ended', async () => {
  const { clock, backend, locks } = withMemory();
  const { locks: other } = withMemory({ backend });
  const end = gate();
  const first = locks.lead('k', () => end.opened);
  const second = other.lead('k', () => undefined);
  await clock.advance(0);
  const stopped = track(first.stop());
  await clock.advance(10 * TTL);
  expect([stopped.state, second.isLeader]).toEqual(['pending', false]);
  end.open();
  await clock.advance(0);
  expect([stopped.state, second.isLeader]).toEqual(['fulfilled', true]);
});

test('a leader whose work has ended stays the leader, and the work is not started again', async () => {
  const { clock, locks } = withMemory();
  const started = jest.fn();
  const leadership = locks.lead('k', started);
  await clock.advance(10 * TTL);
  expect(started).toHaveBeenCalledTimes(1);
  expect(leadership.isLeader).toBe(true);
});

test('a leader whose work fails gives up the lead, and retries after pauses that double up to 8 s', async () => {
  const { clock, locks, warnings } = withMemory();
  const times: number[] = [];
  const leadership = locks.lead('k', () => {
    times.push(clock.now());
    throw new Error('no mail server');
  });
  await clock.advance(25_000);
  const pauses = times.slice(1).map((time, i) => time - times[i]!);
  expect(pauses).toEqual([1_000, 2_000, 4_000, 8_000, 8_000]);
  expect(warnings[0]).toMatch(
    /^The work of the leader failed for "k" and will be retried: Error: no mail server\n +at .*leadership\.test/,
  );
  expect(leadership.isLeader).toBe(false);
  await leadership.stop();
});

test('the election goes on after any error of the work, even undefined or a LockShutdownError', async () => {
  const { clock, locks, warnings } = withMemory();
  const errors = [Object.create(null), new LockShutdownError('another'), undefined];
  const leadership = locks.lead('k', () => {
    if (errors.length > 0) throw errors.pop();
  });
  await clock.advance(10_000);
  expect(warnings).toHaveLength(3);
  expect(leadership.isLeader).toBe(true);
});

test('a warning is logged if the work fails as it ends, unless it fails because its signal has aborted', async () => {
  const { clock, locks, warnings } = withMemory();
  const lead = async (fail: (signal: AbortSignal) => unknown): Promise<void> => {
    const leadership = locks.lead('k', async ({ signal }) => {
      await once(signal, 'abort');
      throw fail(signal);
    });
    await clock.advance(0);
    await leadership.stop();
  };
  await lead((signal) => signal.reason);
  await lead(() => new DOMException('', 'AbortError'));
  await lead(() => Object.assign(new Error('canceled'), { name: 'CanceledError' })); // as thrown by axios
  expect(warnings).toEqual([]);
  await lead(() => new Error('not saved'));
  expect(warnings).toEqual([expect.stringMatching(/^The work of the leader failed for "k": Error: not saved/)]);
});

test('a leader that releases its lock gives up the lead, and stands for election again', async () => {
  const { clock, locks } = withMemory();
  const work = jest.fn().mockImplementationOnce((lock: Lock) => lock.release());
  const leadership = locks.lead('k', work);
  await clock.advance(0);
  expect(leadership.isLeader).toBe(false);
  await clock.advance(1_000);
  expect(leadership.isLeader).toBe(true);
  expect(work).toHaveBeenCalledTimes(2);
});

test('while the store is down, the election is retried with pauses, and succeeds afterwards', async () => {
  const { clock, backend, locks, warnings } = withScript();
  backend.onAcquire = (claim) => claim.fail(new LockUnavailableError('down'));
  const leadership = locks.lead('k', () => undefined);
  await clock.advance(60_000);
  expect(backend.claims.length).toBeLessThan(15);
  expect(warnings[0]).toMatch(/The leader election failed for "k" and will be retried: .*down/);
  backend.grantAll();
  await clock.advance(8_000);
  expect(leadership.isLeader).toBe(true);
});

test('a leader that loses its lock stops leading, and stands for election again', async () => {
  const { clock, locks } = withMemory();
  const notes: string[] = [];
  const leadership = locks.lead('k', work(notes, 'it'));
  await clock.advance(0);
  clock.stall(2 * TTL);
  expect(leadership.isLeader).toBe(false);
  await clock.advance(1_000);
  expect(notes).toEqual(['it leads', 'it ends: expired', 'it leads']);
  expect(leadership.isLeader).toBe(true);
});

test('a shutdown gives up the lead when it begins, while other sections still run', async () => {
  const { clock, backend, locks } = withMemory();
  const { locks: other } = withMemory({ backend });
  const notes: string[] = [];
  locks.lead('k', work(notes, 'old'));
  other.lead('k', work(notes, 'new'));
  const end = gate();
  const section = track(locks.run('section', () => end.opened));
  await clock.advance(0);
  locks.drain();
  await clock.advance(0);
  expect(notes).toEqual(['old leads', 'old ends: shutdown', 'new leads']);
  expect(locks.lead('another', work(notes, 'late')).isLeader).toBe(false);
  end.open();
  await locks.close();
  expect(section.state).toBe('fulfilled');
  expect(notes).toHaveLength(3);
});

test('stop() of a process that does not lead yet ends its wait for the lock', async () => {
  const { clock, locks } = withMemory();
  const lock = await locks.acquire('k');
  const leadership = locks.lead('k', () => undefined);
  await clock.advance(100);
  await leadership.stop();
  await lock.release();
  await expect(locks.tryAcquire('k')).resolves.not.toBeNull();
});

test('work can stop its own leadership', async () => {
  const { clock, locks } = withMemory();
  const leadership: Leadership = locks.lead('k', () => leadership.stop());
  await clock.advance(0);
  await expect(locks.tryAcquire('k')).resolves.not.toBeNull();
});

test('a leadership that is started in a section of the same key does not belong to that section', async () => {
  const { clock, locks } = withMemory();
  const leadership = await locks.run('k', () => locks.lead('k', () => undefined));
  await clock.advance(0);
  expect(leadership.isLeader).toBe(true);
});

test('lead() refuses invalid keys, work and options, and backends whose locks are transactions', () => {
  const { backend, locks } = withScript();
  expect(() => locks.lead('', () => undefined)).toThrow(LockKeyError);
  expect(() => locks.lead('k', 'work' as never)).toThrow(/Expected "work" of lead\(\) to be a function, got "work"/);
  expect(() => locks.lead('k', () => undefined, { waitTimeout: 5 } as never)).toThrow(LockConfigError);
  backend.transactional = true;
  expect(() => locks.lead('k', () => undefined)).toThrow(/whose locks are transactions/);
});
