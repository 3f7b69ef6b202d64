// `docker --env-file` and `kubectl --from-env-file` keep quotes, spaces and carriage returns in a value.
import { mongoBackend } from '../../../../lib/backends/mongodb';
import { zookeeperBackend } from '../../../../lib/backends/zookeeper';
import { LockService, memoryBackend } from '../../../../lib';

test.each(['"shop:"', "'shop:'", 'shop: ', 'shop:\r'])(
  'the prefix %j causes a warning, and is kept',
  async (prefix) => {
    const [backend, warn] = [memoryBackend(), jest.fn()];
    await new LockService({ backend, prefix: 'shop:', warn }).run('k', async () => {
      expect(warn).not.toHaveBeenCalled();
      expect(await new LockService({ backend, prefix, warn }).tryRun('k', () => 1)).toMatchObject({ ran: true });
    });
    expect(warn.mock.calls).toEqual([[expect.stringMatching(/^The prefix .* has quotes or spaces around it/)]]);
  },
);

test.each<[string, () => unknown]>([
  ['prefix', () => new LockService({ backend: memoryBackend(), prefix: '"a:"' })],
  ['collection', () => mongoBackend({ url: 'mongodb://localhost/app', collection: 'locks\r' })],
  ['root', () => zookeeperBackend({ connect: 'localhost', root: '/locks ' })],
])('without a logger, such a %s causes a process warning', (name, create) => {
  const emit = jest.spyOn(process, 'emitWarning').mockImplementation();
  create();
  const messages = emit.mock.calls.map(([message]) => String(message));
  emit.mockRestore();
  expect(messages).toEqual([expect.stringMatching(`^The ${name} .* has quotes or spaces`)]);
});
