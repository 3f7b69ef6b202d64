// Tests each database's SQL statements for ordering the waiters of a lease. backends/kit/unit/lease-waiting.test.ts tests the ordering
// logic itself.
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { useDatabase } from './support';

describe.each(DATABASES)('$name: the waiters for a lease', (database) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  const where = (key: string): string => `WHERE nestlock.key = 'lease:nestlock:${key}'`;

  async function marksOf(key: string): Promise<string[]> {
    const [row] = await on().query(`SELECT concat(shared) AS marks FROM nestlock ${where(key)}`);
    return Object.keys(JSON.parse(String(row!['marks'] || '{}')) as object);
  }

  /** Overwrites the lock row's `shared` column with the entry (mark) of one waiter that began to wait long ago. */
  async function setMark(key: string, id: string): Promise<void> {
    const mark = isPostgres ? [0, -1, null, 4e15] : [0, -1, id, null, 4e15];
    await on().query(`UPDATE nestlock SET shared = '${JSON.stringify({ [id]: mark })}' ${where(key)}`);
  }

  it('are respected by a service that has never waited, until they miss their turn', async () => {
    await (await on().service()).run('busy', () => setMark('busy', 'earlier'));
    const locks = await on().service();
    const start = performance.now();
    await locks.run('busy', async () => expect(await marksOf('busy')).toEqual([]));
    expect(performance.now() - start).toBeGreaterThan(90);
  });

  it('keep their marks when tryAcquire takes the free lock', async () => {
    const locks = await on().service();
    await locks.run('try', () => setMark('try', 'earlier'));
    expect(await locks.tryRun('try', () => marksOf('try'))).toEqual({ ran: true, result: ['earlier'] });
  });

  it.each(['exclusive', 'shared'] as const)('add a mark, which the grant removes: %s', async (mode) => {
    const lock = await (await on().service()).acquire(mode);
    const waiting = (await on().service()).run(mode, () => undefined, { mode });
    await until('a mark', async () => (await marksOf(mode)).length === 1);
    await lock.release();
    await waiting;
    expect(await marksOf(mode)).toEqual([]);
  });

  it('keep only the oldest mark while the holder stays, and all get the lock', async () => {
    const lock = await (await on().service()).acquire('idle');
    const wait = async (id: number) => (await on().service({}, { waitTimeout: '5m' })).run('idle', () => id);
    const waiting = [wait(1)];
    const first = await until('a mark', async () => (await marksOf('idle'))[0]);
    waiting.push(wait(2));
    await until('a second mark', async () => (await marksOf('idle')).length === 2);
    await until('only the first mark', async () => (await marksOf('idle')).join() === first);
    await lock.release();
    expect(await Promise.all(waiting)).toEqual([1, 2]);
  });

  it('cannot renew a lost lease through a late mark', async () => {
    const lock = await (await on().service()).acquire('late', { ttl: '3s' });
    const [row] = await on().query(`SELECT holder FROM nestlock ${where('late')}`);
    await setMark('late', String(row!['holder']));
    await on().query(`UPDATE nestlock SET holder = 'other' ${where('late')}`);
    await until('the loss', () => lock.signal.aborted);
    await lock.release().catch(() => undefined);
  });
});
