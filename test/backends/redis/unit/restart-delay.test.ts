import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import { RestartDelay } from '../../../../lib/backends/redis/failover/restart-delay';

/** Returns a gate that never finishes restoring its locks. @param reply - answers each script */
async function gateWith(reply: () => Promise<string>): Promise<{ gate: RestartDelay; client: EventEmitter }> {
  const client = Object.assign(new EventEmitter(), { status: 'ready', eval: reply });
  const settings = { restoreLocks: () => new Promise(() => undefined), onChange: jest.fn() };
  const gate = new RestartDelay(client as unknown as OwnRedisClient, settings);
  await nextTurn();
  return { gate, client };
}

test('restoring many locks on a distant server does not count towards commandTimeout', async () => {
  let starts = 0;
  const { gate, client } = await gateWith(async () => `run_id:${starts++}`);
  client.emit('close');
  expect(gate.isDelaying).toBe(false);

  client.emit('ready');
  await nextTurn();
  expect(gate.isDelaying).toBe(true);
  expect(gate.admits('removes', 0, false)).toBe(false);
});

test('a first connection to a server that is loading its data counts as a restart, and calls time out as usual', async () => {
  const { gate } = await gateWith(() => Promise.reject(new Error('LOADING Redis is loading the dataset in memory')));
  expect(gate.admits('grants', 0, false)).toBe(false);
  expect(gate.isDelaying).toBe(false);
  gate.leave();
});

test('a first connection to a server without INFO delays nothing', async () => {
  const { gate } = await gateWith(() => Promise.reject(new Error('ERR Unknown Redis command called from script')));
  expect(gate.admits('grants', 0, false)).toBe(true);
});
