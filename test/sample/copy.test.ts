import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import library from '../../package.json';
import sample from '../../sample-app/package.json';
import { root } from '../package/npm';
import { pack, unpack } from '../package/pack';
import { copyPackages, installed } from '../package/package-copies';
import { run } from '../package/project';
import tests from '../package.json';
import { childEnv } from '../support/processes/child-env';
import { until } from '../support/servers/until';

const { nestlock, ...declared } = { ...sample.dependencies, ...sample.devDependencies };

test('a copy of the sample app builds with only its declared dependencies, and two instances do not oversell', async () => {
  expect(nestlock).toBe(`file:nestlock-${library.version}.tgz`);
  expect({ ...tests.dependencies, ...tests.devDependencies }).toMatchObject(declared);

  const folder = mkdtempSync(join(tmpdir(), 'nestlock-sample-'));
  const instances: ReturnType<typeof start>[] = [];
  try {
    // Omit the files that an installation or a run inside sample-app leaves behind.
    const filter = (path: string) => !/sample-app.(node_modules|dist|data|locks\.db.*)$/.test(path);
    cpSync(join(root, 'sample-app'), folder, { recursive: true, filter });
    copyPackages({ nestlock: await unpack(await pack()), ...installed(Object.keys(declared)) }, folder);
    await run(['node_modules/typescript/bin/tsc'], folder).catch((error: Error & { stdout: string }) => {
      throw new Error(`${error.message}${error.stdout}`);
    });
    instances.push(start(folder), start(folder));
    const urls = await Promise.all(instances.map(({ url }) => url()));
    const send = (index: number, path: string, body?: object) =>
      fetch(urls[index % urls.length] + path, {
        headers: { 'content-type': 'application/json', 'x-customer': 'ada' },
        ...(body && { method: 'POST', body: JSON.stringify(body) }),
      }).then(async (response) => ({ status: response.status, body: (await response.json()) as any }));
    const postConcurrently = (count: number, path: string, body: object) =>
      Promise.all(Array.from({ length: count }, (_, i) => send(i, path, body)));

    // The event has 12 seats.
    const responses = await postConcurrently(20, '/events/reading/tickets', { buyer: 'ada', seats: 1 });
    expect(responses.map(({ status }) => status).sort()).toEqual([...Array(12).fill(201), ...Array(8).fill(409)]);
    expect((await send(0, '/events/reading')).body.seats).toBe(0);
    expect((await send(1, '/events/reading/sales')).body.seatsSold).toBe(12);

    await postConcurrently(6, '/cart/items', { eventId: 'concert', seats: 1 });
    expect((await send(0, '/cart')).body.items).toHaveLength(6);

    await until('a sales report', () => instances.some(({ output }) => output().includes('Seats sold so far: 12')));
  } finally {
    await Promise.all(instances.map(({ kill }) => kill()));
    rmSync(folder, { recursive: true, force: true });
  }
});

/** Starts the built app on a free port, with the arguments of its start script. */
function start(cwd: string) {
  const args = sample.scripts.start.split(' ').slice(1);
  const child = spawn(process.execPath, args, { cwd, env: childEnv({ PORT: '0', NO_COLOR: '1' }) });
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  return {
    output: () => output,
    async url(): Promise<string> {
      const findUrl = () => /Listening on (\S+)\n/.exec(output)?.[1];
      await until('the URL in the output', () => findUrl() ?? child.exitCode !== null);
      const url = findUrl();
      if (!url) throw new Error(`The app exited during startup:\n${output}`);
      return url;
    },
    kill: () => (child.kill('SIGKILL'), closed),
  };
}
