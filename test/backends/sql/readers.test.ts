import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { useDatabase } from './support';

describe.each(DATABASES)('$name', (database) => {
  const on = useDatabase(database);
  const key = database.name === 'PostgreSQL' ? 'key' : '`key`';

  /** Counts the entries (marks) that waiting writers have added to the lock row's `shared` column. */
  const marks = async (): Promise<number> => {
    const [row] = await on().query(`SELECT shared FROM nestlock WHERE ${key} = 'lease:nestlock:k'`);
    const shared = row!['shared'];
    const entries = (typeof shared === 'string' ? JSON.parse(shared) : shared) as Record<string, [number, number]>;
    return Object.values(entries).filter(([, permits]) => permits < 0).length;
  };

  it('lease: a writer holds readers back as long as it waits, but not if it does not wait', async () => {
    const [readers, writers] = [await on().service(), await on().service()];
    const reader = await readers.acquire('k', { mode: 'shared' });
    expect(await writers.tryAcquire('k')).toBeNull();
    expect(await marks()).toBe(0);
    const cancelled = new AbortController();
    const writing = writers.acquire('k', { signal: cancelled.signal });
    await until('the mark', async () => (await marks()) === 1);
    await until('a reader that is held back', async () => {
      // On a busy machine, the writer may renew its waiting entry too late. A reader then gets the lock, and the check is repeated.
      const overtaking = await readers.tryAcquire('k', { mode: 'shared' });
      await overtaking?.release();
      return overtaking === null;
    });
    cancelled.abort(new Error('cancelled'));
    await expect(writing).rejects.toThrow('cancelled');
    await until('no mark', async () => (await marks()) === 0); // the writer removes its mark, without the help of a reader
    await reader.release();
  });

  it('lease: a writer that dies while it waits does not hold readers back for long', async () => {
    const proxy = await on().proxy();
    const [readers, writers] = [await on().service(), await on().service({ url: proxy.url, commandTimeout: '5s' })];
    const reader = await readers.acquire('k', { mode: 'shared' });
    const writing = writers.acquire('k').catch((error: unknown) => error);
    await until('the mark', async () => (await marks()) === 1);
    proxy.cut();
    expect(await marks()).toBe(1);
    await readers.run('k', () => undefined, { mode: 'shared' });
    expect(await writing).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await Promise.all([reader.release(), proxy.restore()]);
  });
});
