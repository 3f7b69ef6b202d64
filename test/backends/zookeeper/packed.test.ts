import { cp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { startZooKeeper, type ZooKeeperServer } from '../../support/servers/zookeeper';
import { describeDrivers, probeDrivers } from '../../package/drivers';
import { describeTypes } from '../../package/entries';
import { makeProject, type Project } from '../../package/project';
import { zookeeper } from '../../package/consumer-sources';

/** Returns the source of a script in which one service acquires a lock, and a second service waits for it and gets it. */
const use = (connect: string): string => `
async function main({ LockService }, { zookeeperBackend }) {
  const [a, b] = [1, 2].map(() => new LockService({ backend: zookeeperBackend('${connect}?commandTimeout=30s') }));
  try {
    await a.open();
    const lock = await a.acquire('k');
    const waiting = b.acquire('k');
    await lock.release();
    await (await waiting).release();
    console.log('done');
  } catch ({ name, message }) {
    console.log(name, message);
  }
  await Promise.all([a.close(), b.close()]);
}`;

const forRequire = (connect: string): string =>
  `${use(connect)}\nmain(require('nestlock'), require('nestlock/zookeeper'));`;

describe('with zookeeper as the only driver', () => {
  let project: Project;
  let server: ZooKeeperServer;
  let driver: string;
  beforeAll(async () => {
    server = await startZooKeeper();
    project = await makeProject({ nest: '12', packages: ['zookeeper'] });
    driver = join(project.dir, 'node_modules/zookeeper');
    for (const native of ['build', 'prebuilds']) await rm(join(driver, native), { recursive: true, force: true });
  });
  afterAll(async () => {
    await server?.stop();
    await project?.remove();
  });

  describeTypes(() => project, { zookeeper }, ['nodenext']);

  it('says what to do when the native part was not built', async () => {
    expect(await project.run('not-built.cjs', forRequire(server.connectString))).toMatch(
      /^LockConfigError zookeeperBackend\(\) cannot load the package "zookeeper" \(.+\)\. Its install script builds a native part /,
    );
  });

  describe('that was built', () => {
    beforeAll(() =>
      cp(join(__dirname, '../../../node_modules/zookeeper/build/Release'), join(driver, 'build/Release'), {
        recursive: true,
      }),
    );

    describeDrivers(() => project, ['zookeeper']);

    it('works for require and for import, and lets the process end', async () => {
      expect(await project.run('use.cjs', forRequire(server.connectString))).toBe('done\n');
      const source = `
      import * as nestlock from 'nestlock';
      import * as zookeeper from 'nestlock/zookeeper';
      ${use(server.connectString)}
      await main(nestlock, zookeeper);`;
      expect(await project.run('use.mjs', source)).toBe('done\n');
    });

    it('is refused in worker threads, where the native client would end the process', async () => {
      const source = `${use(server.connectString)}
        const { isMainThread, Worker } = require('node:worker_threads');
        main(require('nestlock'), require('nestlock/zookeeper')).then(() => isMainThread && new Worker(__filename));`;
      expect(await project.run('worker.cjs', source)).toMatch(
        /^done\nLockConfigError zookeeperBackend\(\) only works in the main thread: .+\n$/,
      );
    });

    it('says what to install when its version is not supported', async () => {
      const file = join(driver, 'package.json');
      const manifest = JSON.parse(await readFile(file, 'utf8')) as object;
      await writeFile(file, JSON.stringify({ ...manifest, version: '6.2.3' }));
      expect(await probeDrivers(project)).toMatchObject({
        zookeeper: {
          boot:
            'LockConfigError: zookeeperBackend() works with zookeeper 7, found 6.2.3. ' +
            'Run: npm install zookeeper@7',
          lock: 'LockConfigError',
        },
      });
    });
  });
});
