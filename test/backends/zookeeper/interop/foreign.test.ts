import { until } from '../../../support/servers/until';
import { Inspector } from '../configuration/inspector';
import { startKazoo } from './kazoo';
import { type Curator, newPath, useInterop } from './support';
import type { LockKind, LockWorker } from './worker';

const interop = useInterop();
let kazoo: LockWorker;
let inspector: Inspector;

beforeAll(async () => {
  kazoo = await startKazoo(interop.server.connectString);
  inspector = await Inspector.open(interop.server.connectString);
});
afterAll(async () => {
  await kazoo?.stop();
  inspector?.close();
});

/** Expects that nestlock refuses to queue with the foreign node at this path, and leaves that node untouched. */
async function expectRefusal(curator: Curator, path: string, kind: LockKind): Promise<void> {
  const [other] = await inspector.children(path);
  for (const timeout of [0, 5_000]) {
    const claim = interop.sides(curator).nestlock.acquire(kind, path, timeout);
    await expect(claim).rejects.toThrow(
      `LockConfigError: The node of this lock has a child "${other}", but { curator:`,
    );
  }
  await until('no node of ours', async () => (await inspector.children(path)).length === 1);
  expect(await inspector.children(path)).toEqual([other]);
}

const OTHERS: readonly [Curator, string, LockKind][] = [
  ['readWrite', 'Curator', 'mutex'],
  ['mutex', 'Curator', 'read'],
  ['mutex', 'Curator', 'write'],
  ['mutex', 'kazoo', 'mutex'],
  ['mutex', 'kazoo', 'read'],
  ['readWrite', 'kazoo', 'mutex'],
  ['readWrite', 'kazoo', 'read'],
  ['readWrite', 'kazoo', 'write'],
];

test.each(OTHERS)(
  'curator: %p refuses to wait in a queue with a lock of %s, kind "%s"',
  async (curator, library, kind) => {
    const path = newPath();
    const worker = library === 'kazoo' ? kazoo : interop.sides(curator).Curator;
    const lock = await worker.acquire(kind, path);
    await expectRefusal(curator, path, curator === 'mutex' ? 'mutex' : 'read');
    await expectRefusal(curator, path, 'write');
    await worker.release(lock!);
    const { nestlock } = interop.sides(curator);
    await nestlock.release((await nestlock.acquire('write', path))!); // works again without the foreign node
  },
);

test.each<Curator>(['readWrite', 'mutex'])(
  'curator: %p refuses to wait in a queue with any unknown node',
  async (curator) => {
    const path = newPath();
    await inspector.create(path);
    await inspector.create(`${path}/foo`);
    await expectRefusal(curator, path, 'write');
    await inspector.remove(`${path}/foo`);
    const { nestlock } = interop.sides(curator);
    await nestlock.release((await nestlock.acquire('write', path))!);
  },
);

test('a waiter rejects and leaves the queue when it finds an unknown node', async () => {
  const path = newPath();
  const { nestlock } = interop.sides('readWrite');
  const lock = await nestlock.acquire('write', path);
  const waiting = nestlock.acquire('write', path);
  waiting.catch(() => undefined);
  await until('two in line', async () => (await inspector.children(path)).length === 2);
  await inspector.create(`${path}/foo`);
  await nestlock.release(lock!);
  await expect(waiting).rejects.toThrow('LockConfigError: The node of this lock has a child "foo"');
  await until('no node of ours', async () => (await inspector.children(path)).length === 1);
  await inspector.remove(`${path}/foo`);
});

test('a shared lock with curator: "mutex" is refused before a node is created', async () => {
  const path = newPath();
  const claim = interop.sides('mutex').nestlock.acquire('read', path);
  await expect(claim).rejects.toThrow("LockConfigError: Locks with { curator: 'mutex' } are exclusive. Shared locks");
  await expect(inspector.children(path)).rejects.toThrow('no node');
});
