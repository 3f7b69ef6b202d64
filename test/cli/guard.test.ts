import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { spawnScript } from '../processes/spawn';

test.each(['is ended', 'is killed'])('a guard that %s just before it is sent an order does no harm', async (how) => {
  const child = spawnScript(join(__dirname, 'guard.fixture.ts'), [how]);
  const [told, [code]] = await Promise.all([text(child.stderr!), once(child, 'exit')]);
  expect([code, told]).toEqual([0, '']);
});
