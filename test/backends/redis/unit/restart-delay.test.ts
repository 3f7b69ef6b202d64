import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import { RestartDelay } from '../../../../lib/backends/redis/failover/restart-delay';

/** Returns a gate whose client has reconnected to another server, and the function that ends the restoring of its locks. */
async function afterRestart(): Promise<{ gate: RestartDelay; finish: () => void }> {
  let starts = 0;
  const client = Object.assign(new EventEmitter(), { status: 'ready', eval: async () => `run_id:${starts++}` });
  const { promise, resolve } = Promise.withResolvers<void>();
  const settings = { request: jest.fn(), restoreLocks: () => promise, onChange: jest.fn() };
  const gate = new RestartDelay(client as unknown as OwnRedisClient, settings);
  await nextTurn();

  client.emit('close');
  client.emit('ready');
  await nextTurn();
  return { gate, finish: resolve };
}

function countTimers(): number {
  return process.getActiveResourcesInfo().filter((type) => type === 'Timeout').length;
}

test('restoring many locks on a distant server does not count towards commandTimeout', async () => {
  const { gate } = await afterRestart();
  expect(gate.isDelaying).toBe(true);
  expect(gate.admits('release', 0, false)).toBe(false);
  gate.leave();
  expect(gate.isDelaying).toBe(false);
});

test('the delay keeps the process alive, until the backend closes', async () => {
  const { gate, finish } = await afterRestart();
  finish();
  await nextTurn();

  const timers = countTimers();
  const wasDelaying = gate.isDelaying;
  gate.onClosing();
  expect(countTimers()).toBe(wasDelaying ? timers - 1 : timers);
  expect(gate.admits('acquire', 0, false)).toBe(true);
});
