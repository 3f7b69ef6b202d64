import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { spawnScript } from '../support/processes/spawn';
import { freeze, isGone, send } from '../support/servers/process-tree';
import { until } from '../support/servers/until';

test.each(['is ended', 'is killed'])('a guard that %s just before it is sent an order does no harm', async (how) => {
  const child = spawnScript(join(__dirname, 'guard.fixture.ts'), [how]);
  const [stderr, [code]] = await Promise.all([text(child.stderr!), once(child, 'exit')]);
  expect([code, stderr]).toEqual([0, '']);
});

test('a guard that reports to a nestlock that has died unnoticed still ends the command', async () => {
  const child = spawnScript(join(__dirname, 'guarded.fixture.ts'), []);
  const [{ guard, command }] = (await once(child, 'message')) as [{ guard: number; command: number }];
  try {
    freeze(guard);
    child.kill('SIGKILL');
    await once(child, 'exit');
    // Waits until the paused guard's next report is due. On resuming, the guard then reports before it sees that its parent has died.
    await sleep(250);
    send('SIGCONT', [guard]);
    await until('the end of the guard', () => isGone(guard));
    expect(isGone(command)).toBe(true);
  } finally {
    if (!isGone(command)) send('SIGKILL', [command]);
  }
});

test.each(['before its spawn', 'after its exec'])(
  'a starting command is killed if the lock expires %s',
  async (when) => {
    const child = spawnScript(join(__dirname, 'starting.fixture.ts'), [when]);
    expect(await text(child.stderr!)).toBe('SIGKILL');
  },
);
