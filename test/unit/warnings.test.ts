import { withMemory } from './support';

const SERVICE = { type: 'NestlockWarning', code: 'NESTLOCK_SERVICE' };

let emitWarning: jest.SpiedFunction<typeof process.emitWarning>;
beforeEach(() => (emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue()));
afterEach(() => emitWarning.mockRestore());

test('a service without "warn" emits a process warning for every lost lock, and none otherwise', async () => {
  const { clock, locks } = withMemory({ warn: undefined as never });
  await locks.run('k', () => 1);
  expect(emitWarning).not.toHaveBeenCalled();

  for (let i = 0; i < 7; i++) {
    await locks.acquire('k');
    await locks.free('k');
    await clock.advance(30_000);
  }
  const warning = ['Lock "nestlock:k" was lost while held (stolen)', SERVICE];
  expect(emitWarning.mock.calls).toEqual(Array(7).fill(warning));
});

test('the process warning escapes the key, and keeps the lines of a stack trace', async () => {
  const { clock, locks } = withMemory({ warn: undefined as never });
  const leadership = locks.lead('a\nb', () => Promise.reject(new Error('no paper')));
  await clock.advance(1);
  await leadership.stop();
  expect(emitWarning).toHaveBeenCalledWith(expect.stringMatching(/^.*"a\\u\{a\}b".*no paper\n +at /), SERVICE);
});

test('a service with "warn" emits no process warning', () => {
  const { warnings } = withMemory({ prefix: '"shop:"' });
  expect(warnings).toEqual([expect.stringContaining('has quotes or spaces around it')]);
  expect(emitWarning).not.toHaveBeenCalled();
});
