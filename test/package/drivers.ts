import { freePort, HOST } from '../support/servers/ports';
import { entries } from './entries';
import type { Project } from './project';

export interface Driver {
  /** An expression that creates the backend. The variable `address` names a port without a server. */
  readonly backend: string;
  /** The error message if the backend is used but its driver is not installed. */
  readonly missing: string;
}

const driver = (name: string, target: string, missing: string): Driver => ({
  backend: `require('nestlock/${name}').${name}Backend(\`${target}\`)`,
  missing: `${name}Backend() needs the package ${missing}`,
});

/** The optional driver packages, by package name. */
export const DRIVERS: Readonly<Record<string, Driver>> = {
  ioredis: driver(
    'redis',
    'redis://${address}',
    '"ioredis". Run: npm install ioredis. Or, in code, pass a client of node-redis: redisBackend(createClient({ url })).',
  ),
  zookeeper: driver('zookeeper', '${address}', '"zookeeper". Run: npm install zookeeper'),
  pg: driver('postgres', 'postgres://${address}/app', '"pg". Run: npm install pg'),
  mysql2: driver('mysql', 'mysql://${address}/app', '"mysql2". Run: npm install mysql2'),
  mongodb: {
    // Sets a short `commandTimeout`, because with the default the backend would retry the unreachable server for much longer.
    backend: `require('nestlock/mongodb').mongoBackend({ url: 'mongodb://' + address + '/app', commandTimeout: '1s' })`,
    missing:
      'mongoBackend() needs the package "mongodb". Run: npm install mongodb. Or, in code, pass the Mongoose connection.',
  },
};

/** Calls `open()` and then `run()` on a service for each backend. Returns both outcomes by driver name (`none` for the memory backend). */
export async function probeDrivers(project: Project): Promise<unknown> {
  const backends = Object.entries(DRIVERS).map(([name, { backend }]) => `['${name}', () => ${backend}]`);
  const source = `
    for (const entry of ${JSON.stringify(entries)}) require(entry);
    const { LockService, memoryBackend } = require('nestlock');
    const address = '${HOST}:${await freePort()}';
    const said = ({ name, message }) => name + ': ' + message;

    async function main() {
      const found = {};
      for (const [name, make] of [['none', memoryBackend], ${backends.join(', ')}]) {
        const warnings = [];
        const locks = new LockService({ backend: make(), warn: (text) => warnings.push(text) });
        const boot = await locks.open().then(() => warnings.length > 0 ? 'warned' : 'silent', said);
        const lock = await locks.run('k', () => 'locked').catch(({ name }) => name);
        found[name] = { boot, lock };
        await locks.close();
      }
      console.log(JSON.stringify(found));
    }
    main();`;
  return JSON.parse(await project.run('drivers.cjs', source));
}

export const NONE = { none: { boot: 'silent', lock: 'locked' } };
export const UNREACHABLE = { boot: 'warned', lock: 'LockUnavailableError' };

/**
 * Tests each backend without a server. If its driver is listed in `installed`, the backend must report the unreachable server. Otherwise,
 * its error must name the package to install.
 */
export function describeDrivers(project: () => Project, installed: readonly string[]): void {
  it('loads every entry, uses what is there, and says what to install for the others', async () => {
    const expected = Object.entries(DRIVERS).map(([name, { missing }]) => [
      name,
      installed.includes(name) ? UNREACHABLE : { boot: `LockConfigError: ${missing}`, lock: 'LockConfigError' },
    ]);
    expect(await probeDrivers(project())).toEqual({ ...NONE, ...Object.fromEntries(expected) });
  });
}
