import { Injectable, Logger } from '@nestjs/common';
import { DistributedLock, type LockBackend, LockModule, LockService, memoryBackend } from 'nestlock';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';
import { redisBackend } from 'nestlock/redis';
import { zookeeperBackend } from 'nestlock/zookeeper';
import { whereInstalled } from '../support/servers/left-out';
import { startMariaDb } from '../support/servers/mariadb';
import { startPostgres } from '../support/servers/postgres';
import { startRedis } from '../support/servers/redis';
import { startZooKeeper } from '../support/servers/zookeeper';
import { SpyBackend, boot, log, until, withBackend } from './support';

const bootLine = async (backend: LockBackend): Promise<string[]> => {
  await boot({ imports: [LockModule.forRoot({ backend })] });
  return log.messages.filter((message) => message.startsWith('Locks are kept'));
};

describe('the boot says in one line where the locks are kept', () => {
  whereInstalled('Redis', it)('in Redis, without the password', async () => {
    const server = await startRedis({ conf: ['requirepass s3cret'] });
    const place = `${server.host}:${server.port}`;
    expect(await bootLine(redisBackend(`redis://:s3cret@${place}/2`))).toEqual([
      `Locks are kept in Redis at ${place}, database 2.`,
    ]);
    await server.stop();
  });

  for (const [name, start, create] of [
    ['PostgreSQL', startPostgres, postgresBackend],
    ['MySQL', startMariaDb, mysqlBackend],
  ] as const) {
    whereInstalled(name, it)(`in ${name}, without the password`, async () => {
      const server = await start();
      const { host, pathname } = new URL(server.url);
      expect(await bootLine(create(server.url))).toEqual([
        `Locks are kept in ${name} at ${host}, database "${pathname.slice(1)}", table "nestlock".`,
      ]);
      await server.stop();
    });
  }

  whereInstalled('ZooKeeper', it)('in ZooKeeper', async () => {
    const server = await startZooKeeper();
    expect(await bootLine(zookeeperBackend(server.connectString))).toEqual([
      `Locks are kept in ZooKeeper at ${server.connectString}, below "/nestlock".`,
    ]);
    await server.stop();
  });

  it('in memory, or by a backend that does not say it', async () => {
    expect(await bootLine(memoryBackend())).toEqual(['Locks are kept in the memory of this process.']);
    log.messages = [];
    expect(await bootLine(new SpyBackend())).toEqual(['Locks are kept in the backend "spy".']);
  });
});

@Injectable()
class Report {
  constructor(readonly locks: LockService) {}

  @DistributedLock('report', { onBusy: 'skip' })
  async send(): Promise<string | undefined> {
    return 'sent';
  }
}

describe('a skipped run', () => {
  afterEach(() => Logger.overrideLogger(['log', 'error', 'warn', 'debug', 'verbose', 'fatal']));

  it('says at debug level who holds the lock, and for how long', async () => {
    const { backend, locks } = withBackend();
    const app = await boot({ imports: [locks], providers: [Report] });
    const release = await backend.holdElsewhere('report');
    await expect(app.get(Report).send()).resolves.toBeUndefined();
    await until(() => log.messages.some((message) => message.includes('skipped')));
    expect(log.messages.find((message) => message.includes('skipped'))).toMatch(
      /^debug: Report\.send was skipped: elsewhere holds the lock "report"(, for another \d+ s unless it is renewed)?\.$/,
    );
    await release();
  });

  it('escapes control characters in the key and the label', async () => {
    @Injectable()
    class Upload {
      @DistributedLock('upload:{name}', { onBusy: 'skip' })
      async store(name: string): Promise<string | undefined> {
        return name;
      }
    }
    const backend = memoryBackend();
    const app = await boot({ imports: [LockModule.forRoot({ backend })], providers: [Upload] });
    const lock = await app.get(LockService).acquire('upload:a\nb', { label: '\u001b[2J' });
    await app.get(Upload).store('a\nb');
    await until(() => log.messages.some((message) => message.includes('skipped')));
    expect(log.messages.find((message) => message.includes('skipped'))).toContain(
      '\\u{1b}[2J holds the lock "upload:a\\u{a}b"',
    );
    await lock.release();
  });
});
