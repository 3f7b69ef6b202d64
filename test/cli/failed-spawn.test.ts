// Until the next tick, a ChildProcess whose spawn has failed sends its signals to an arbitrary pid.
import { EventEmitter } from 'node:events';
import { Canary } from '../../lib/cli/canary';
import { Guard } from '../../lib/cli/guard';

const mockKill = jest.fn();
const mockChild = () => Object.assign(new EventEmitter(), { pid: undefined, kill: mockKill });
jest.mock('node:child_process', () => ({ spawn: () => mockChild() }));

test.each([
  ['canary', () => new Canary(new Guard(''))],
  ['watchdog', () => new Guard('')],
])('a %s that could not be started receives no signal', async (_, start) => {
  await start().end();
  expect(mockKill).not.toHaveBeenCalled();
});
