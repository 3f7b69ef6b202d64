import { join } from 'node:path';
import { Member, unexpectedLines } from './member';
import type { Plan } from './plan';
import { Registers } from './registers';

const REDIS: Plan['backend'] = ['redis', {}];
const SENTINEL: Plan['backend'] = ['redis', { name: 'primary', sentinels: [] }];

test('only a member that uses Sentinel may print an unhandled error of ioredis', () => {
  const line = '[ioredis] Unhandled error event: Error: read ECONNRESET';
  expect(unexpectedLines(line, { backend: SENTINEL })).toEqual([]);
  expect(unexpectedLines(line, { backend: REDIS })).toEqual([line]);
});

test('expected output hides no other output', () => {
  const lines = ['(node:1) Warning: slow', '[ioredis] Unhandled error event', 'TypeError: planted', '    at main', ''];
  expect(unexpectedLines(lines.join('\n'), { backend: SENTINEL })).toEqual(['TypeError: planted']);
});

test.each([
  ['end', 'it ended with 1'],
  ['kill', 'it had ended by itself: 1'],
] as const)('%s() reports a member that has crashed', async (method, complaint) => {
  // The member crashes before it creates its backend, because it cannot open the history file.
  const plan = { member: 'A1', backend: REDIS, history: join(__filename, 'history') } as Plan;
  const member = new Member(plan, new Registers(), {});
  await member.ready;

  await member[method]();
  expect(member.complaints).toContain(complaint);
});
