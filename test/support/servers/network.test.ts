import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import type { Duplex } from 'node:stream';
import { type Host, type Network, startNetwork, whereNetworksWork } from './network';
import { type RedisServer, startRedis } from './redis';
import { until } from './until';

const testNetwork = whereNetworksWork(test);

describe('a network', () => {
  let network: Network;
  let near: Host;
  let far: Host;
  let redis: RedisServer;
  let connection: Duplex;
  let received: string;

  /** Sends INCR from `near` to the server on `far`. The reply is appended to `received`. */
  const add = (): boolean => connection.write('INCR sum\r\n');
  const sum = async (): Promise<number> => Number(await redis.command('get', 'sum'));

  async function start(): Promise<void> {
    network = await startNetwork();
    [near, far] = [await network.addHost(), await network.addHost()];
    redis = await startRedis({ on: far });
    received = '';
    connection = near.connect(redis.port, far).on('data', (data) => (received += String(data)));
    add();
    await until('an answer', () => received === ':1\r\n');
  }

  async function stop(): Promise<void> {
    connection.destroy();
    await redis.stop();
    await network.close();
  }

  testNetwork('loses what is sent in both directions when it is cut, and nothing later', async () => {
    const interfaces = networkInterfaces();
    await start();
    const heal = await network.cut([near], [far]);
    add();
    await expect(until('a request', async () => (await sum()) > 1, 1_000)).rejects.toThrow('in vain');
    await heal();
    await until('an answer', () => received === ':1\r\n:2\r\n');
    expect(networkInterfaces()).toEqual(interfaces);
    await stop();
  });

  testNetwork('loses what is sent in one direction', async () => {
    await start();
    const heal = await network.lose([far], [near]);
    add();
    await until('a request', async () => (await sum()) === 2);
    await expect(until('an answer', () => received !== ':1\r\n', 1_000)).rejects.toThrow('in vain');
    await heal();
    await until('an answer', () => received === ':1\r\n:2\r\n');
    await stop();
  });

  testNetwork('heals one cut, and leaves another', async () => {
    await start();
    const cuts = [await network.cut([near], [far]), await network.cut([far], [near])];
    await cuts[0]!();
    add();
    await expect(until('a request', async () => (await sum()) > 1, 1_000)).rejects.toThrow('in vain');
    await cuts[1]!();
    await until('an answer', () => received === ':1\r\n:2\r\n');
    await stop();
  });

  testNetwork('ends with a process that is killed', async () => {
    const loader = ['--require', `${__dirname}/../../../scripts/typescript.cjs`, '-e', script, __dirname];
    const child = spawn(process.execPath, loader, { stdio: ['ignore', 'pipe', 'inherit'] });
    const [output] = (await once(child.stdout, 'data')) as [Buffer];
    const pids = JSON.parse(output.toString()) as number[];
    const left = (): number[] => pids.filter((pid) => existsSync(`/proc/${pid}`));
    expect(left()).toHaveLength(3);
    child.kill('SIGKILL');
    await until('the end of all', () => left().length === 0);
  });
});

const script = `
  const { startNetwork } = require(process.argv[1] + '/network.ts');
  const { startRedis } = require(process.argv[1] + '/redis.ts');
  (async () => {
    const network = await startNetwork();
    const on = await network.addHost();
    const redis = await startRedis({ on });
    console.log(JSON.stringify([network.bridge.pid, on.pid, redis.pid]));
  })();`;
