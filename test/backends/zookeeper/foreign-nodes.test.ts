import type ZooKeeper from 'zookeeper';
import type { ListedLock, LockService } from '../../../lib/core/lock-service';
import { operatorOn, serviceOn, useZooKeeper } from './support';

const zookeeper = useZooKeeper();
const EPHEMERAL = 1;
const NOBODY = [{ perms: 4, scheme: 'world', auth: 'anyone' }]; // allows only creating children

async function listed(locks: LockService): Promise<Record<string, Omit<ListedLock, 'key'>>> {
  const found: Record<string, Omit<ListedLock, 'key'>> = {};
  for await (const { key, ...state } of locks.list()) found[key] = state;
  return found;
}

async function hide(operator: ZooKeeper, path: string): Promise<void> {
  expect(await new Promise((resolve) => operator.a_set_acl(path, -1, NOBODY, resolve))).toBe(0);
}

const held = (label?: string) => ({ label, mode: 'exclusive', fencingToken: undefined, remainingTime: undefined });

it('list, inspect and free find the locks of nestlock and Curator among any other nodes', async () => {
  const { server } = zookeeper;
  const locks = await serviceOn(server.connectString, { prefix: '' });
  const operator = await operatorOn(server);
  const lock = await locks.acquire('order/1', { label: 'nightly report, Köln 🎫' });
  const create = (path: string, data = '', flags = 0) => operator.create(`/nestlock/${path}`, data, flags);
  for (const folder of ['java', '50%-off', '50%2foff', 'config', 'hidden', 'secret']) await create(folder);
  for (const node of ['java/_c_1-lock-0000000001', 'java/_c_2-lock-0000000002', 'java/notes'])
    await create(node, '10.0.0.7', EPHEMERAL);
  for (const node of ['50%-off/lock-0000000001', 'config/a', 'hidden/lock-0000000001', 'secret/lock-0000000001'])
    await create(node, 'hidden', EPHEMERAL);
  await create('order%2F1/notes', '', EPHEMERAL);
  await hide(operator, '/nestlock/hidden');
  await hide(operator, '/nestlock/secret/lock-0000000001');

  const mine = { holders: [held('nightly report, Köln 🎫')], waiters: 0 };
  const java = { holders: [held('10.0.0.7')], waiters: 1 };
  expect(await listed(locks)).toEqual({ 'order/1': mine, java, secret: { holders: [held()], waiters: 0 } });
  expect(await locks.inspect('java')).toEqual(java);
  await expect(locks.inspect('hidden')).rejects.toMatchObject({
    name: 'LockUnavailableError',
    message: expect.stringContaining('check "auth"') as string,
  });
  expect(await locks.free('java')).toBe(true);
  expect((await operator.get_children('/nestlock/java', false)).sort()).toEqual(['_c_2-lock-0000000002', 'notes']);
  expect(await locks.free('config')).toBe(false);
  await lock.release();
});

it('free does not delete nodes whose names end like those of locks', async () => {
  const { server } = zookeeper;
  const locks = await serviceOn(server.connectString, { prefix: '' });
  const operator = await operatorOn(server);
  const nodes = ['block-0000000000', 'block-0000000001', 'last__WRIT__0000000002'];
  await operator.create('/nestlock/chain', '', 0);
  for (const node of nodes) await operator.create(`/nestlock/chain/${node}`, 'mine', 0);
  expect(await listed(locks)).not.toHaveProperty('chain');
  expect(await locks.free('chain')).toBe(false);
  expect((await operator.get_children('/nestlock/chain', false)).sort()).toEqual(nodes);
});

it('list, inspect and free wait for a server that is away', async () => {
  const { server } = zookeeper;
  const options = { connect: server.connectString, sessionTimeout: 30_000, commandTimeout: '30s' };
  const locks = await serviceOn(options, { ttl: 30_000 });
  const [lock, lost] = [await locks.acquire('k'), await locks.acquire('lost')];
  const killed = server.kill();
  const asked = [listed(locks), locks.inspect('k')];
  await killed;
  asked.push(listed(locks), locks.inspect('k'));
  const freed = locks.free('lost');
  await server.start();
  for (const answer of await Promise.all(asked)) expect(JSON.stringify(answer)).toContain('"exclusive"');
  expect(await freed).toBe(true);
  expect((await locks.inspect('lost')).holders).toEqual([]);
  await lost.release().catch(() => undefined); // the holder may already know of the loss
  await lock.release();
});
