import { hostname } from 'node:os';
import { memoryBackend } from '../../lib/backends/memory/memory.backend';
import { LockConfigError, LockKeyError, LockShutdownError, LockUnavailableError } from '../../lib/core/errors';
import { faultyBackend } from '../../lib/testing/faulty-backend';
import { TestLockBackend } from '../../lib/testing/test-lock.backend';
import { TTL, begin, track, withMemory, withScript } from './support';

const HERE = `${hostname()}/${process.pid}`;

test('inspect returns the holders with label, token and remaining time, and the number of waiters', async () => {
  const { clock, locks } = withMemory();
  const section = begin(locks, 'k');
  track(locks.acquire('k'));
  track(locks.acquire('k')); // shares the claim of the previous call
  await clock.advance(1_000);
  const { fencingToken } = section.body.lock!;
  const state = await locks.inspect('k');
  expect(state).toEqual({
    holders: [{ label: HERE, mode: 'exclusive', fencingToken: expect.any(BigInt), remainingTime: TTL - 1_000 }],
    waiters: 1,
  });
  expect(state.holders[0]!.fencingToken).toBeGreaterThanOrEqual(fencingToken);
  await expect(locks.inspect('k')).resolves.toEqual(state);
  await expect(locks.inspect('free')).resolves.toEqual({ holders: [], waiters: 0 });
});

test('the label of a holder is the one that the call gave, or contains the name of its function', async () => {
  const { locks } = withMemory();
  const labelIn = async () => (await locks.inspect('k')).holders[0]!.label;
  async function pay() {
    return labelIn();
  }
  await expect(locks.run('k', pay)).resolves.toBe(`${HERE}/pay`);
  await expect(locks.run('k', pay, { label: 'mine' })).resolves.toBe('mine');
  const { result } = (await locks.tryRun('k', pay)) as { result: string };
  expect(result).toBe(`${HERE}/pay`);
  Object.defineProperty(pay, 'name', { value: 'x'.repeat(300) });
  await expect(locks.run('k', pay)).resolves.toHaveLength(256);
});

test('inspect refuses backends that do not support it, invalid keys, and calls after a shutdown', async () => {
  await expect(withScript().locks.inspect('k')).rejects.toThrow(LockConfigError);
  const { locks } = withMemory();
  await expect(locks.inspect('')).rejects.toThrow(LockKeyError);
  await locks.close();
  await expect(locks.inspect('k')).rejects.toThrow(LockShutdownError);
});

test('inspect works with TestLockBackend, and with faultyBackend if the backend behind it supports it', async () => {
  const backend = new TestLockBackend();
  const release = await backend.holdElsewhere('k');
  const { locks } = withMemory({ backend: faultyBackend(backend, {}) });
  await expect(locks.inspect('k')).resolves.toMatchObject({ holders: [{ label: 'elsewhere' }] });
  await release();
  backend.goDown();
  await expect(locks.inspect('k')).rejects.toThrow(LockUnavailableError);
  expect(faultyBackend(withScript().backend, {}).inspect).toBeUndefined();
  expect(faultyBackend(memoryBackend(), {}).inspect).toBeDefined();
});
