import { once } from 'node:events';
import { join } from 'node:path';
import { spawnScript } from '../../support/processes/spawn';

it('30,000 locks in each style leave nothing in memory', async () => {
  const child = spawnScript(join(__dirname, 'memory-leaks.fixture.ts'), [], {}, ['--expose-gc']);
  const errors: string[] = [];
  child.stderr!.on('data', (data: Buffer) => errors.push(data.toString()));
  const [bytes] = (await Promise.race([once(child, 'message'), once(child, 'exit')])) as [Record<string, number>];
  expect(errors).toEqual([]);
  // A leaked listener or timer takes more than 100 bytes.
  expect(Object.entries(bytes).filter(([, perLock]) => perLock > 50)).toEqual([]);
  expect(Object.keys(bytes).length).toBeGreaterThan(15);
});
