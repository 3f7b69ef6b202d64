// The server's `sql_mode` changes how statements are parsed, and nestlock does not set its own.
import { mysqlBackend } from '../../../../lib/backends/sql/mysql';
import { LockService } from '../../../../lib/core/lock-service';
import { IS_MYSQL, startMariaDb } from '../../../support/servers/mariadb';

const MODES = [
  '',
  'HIGH_NOT_PRECEDENCE',
  'HIGH_NOT_PRECEDENCE,TRADITIONAL',
  'ANSI',
  'NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH,NO_UNSIGNED_SUBTRACTION,NO_AUTO_VALUE_ON_ZERO,ONLY_FULL_GROUP_BY',
  ...(IS_MYSQL ? [] : ['ORACLE', 'SIMULTANEOUS_ASSIGNMENT,EMPTY_STRING_IS_NULL']),
];

/** Some tests end with held locks, for which `close()` would wait. */
const CLOSE_AT_ONCE = { shutdownTimeout: 0, warn: () => undefined };

let server: Awaited<ReturnType<typeof startMariaDb>>;
const services: LockService[] = [];

beforeAll(async () => void (server = await startMariaDb()));
afterEach(() => Promise.all(services.splice(0).map((each) => each.close())));
afterAll(() => server.stop());

describe.each(MODES)('with the sql_mode %p', (mode) => {
  const prefix = `${MODES.indexOf(mode)}:`;
  beforeAll(() => server.query(`SET GLOBAL sql_mode = '${mode}'`));

  function service(strategy: 'lease' | 'transaction' = 'lease'): LockService {
    const backend = mysqlBackend({ url: server.url, strategy, commandTimeout: '1m' });
    services.push(new LockService({ backend, prefix, ttl: '5m', waitTimeout: '5m', ...CLOSE_AT_ONCE }));
    return services.at(-1)!;
  }

  it("a reader's release keeps the other readers, and the last one lets a waiting writer in", async () => {
    const [readers, writer] = [service(), service()];
    for (let i = 0; i < 10; i++) {
      const read = () => readers.acquire('report', { mode: 'shared' });
      const [first, second] = [await read(), await read()];
      await first.release();
      expect((await writer.inspect('report')).holders).toHaveLength(1);
      expect(await writer.tryAcquire('report')).toBeNull();
      const writing = writer.acquire('report');
      await second.release();
      await (await writing).release();
    }
  });

  it('a semaphore keeps its limit', async () => {
    const permit = () => service().tryAcquire('pool', { permits: 2 });
    const [first, second] = [await permit(), await permit()];
    expect([first?.held, second?.held, await permit()]).toEqual([true, true, null]);
    await first!.release();
    expect([(await permit())?.held, await permit()]).toEqual([true, null]);
  });

  it.each(['lease', 'transaction'] as const)(
    'the strategy %p excludes other callers, and records once',
    async (strategy) => {
      const [holder, other] = [service(strategy), service(strategy)];
      const work = jest.fn(async () => {
        expect(await other.tryAcquire(strategy)).toBeNull();
      });
      for (const locks of [holder, other]) await locks.once(strategy, work, { remember: '1h' });
      expect(work).toHaveBeenCalledTimes(1);
      expect((await other.tryAcquire(strategy))?.held).toBe(true);
    },
  );
});
