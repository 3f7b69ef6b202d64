import { setTimeout as sleep } from 'node:timers/promises';
import { LockReentryError } from '../../../../lib/core/errors';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';
import { type Application, startApplication } from './application';

describe.each(DATABASES)('critical sections in transactions of $name', (database) => {
  const at = useDatabase(database);
  const start = (): Promise<Application> => startApplication(at(), database, 5);

  it('do not begin after another one has failed and the application has rolled back', async () => {
    const { locks, transactions, query } = await start();
    const write = (word: string) => () => query(`INSERT INTO writes VALUES ('${word}')`);
    const soldOut = async (): Promise<never> => {
      await sleep(20);
      throw new Error('sold out');
    };
    const left: Promise<unknown>[] = [];
    const order = (): Promise<unknown> => {
      left.push(locks.run('stock', soldOut), locks.run('stock', write('ink')), locks.run('stock', write('pen')));
      return Promise.all(left);
    };
    await expect(transactions.withTransaction(order)).rejects.toThrow('sold out');
    expect((await Promise.allSettled(left)).map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected']);
    expect(await at().written()).toEqual([]);
  });

  it('are refused if a failed section has left them over, but not its events', async () => {
    const { locks, query } = await start();
    const write = (word: string) => () => query(`INSERT INTO writes VALUES ('${word}')`);
    const answers: Record<string, unknown> = {};
    const call = async (word: string): Promise<void> => {
      await sleep(30);
      answers[word] = await locks.run('stock', write(word)).catch((error: unknown) => error);
    };
    const order = locks.run('order', async () => {
      void call('event');
      await Promise.all([Promise.reject(new Error('sold out')), call('line')]);
    });
    await expect(order).rejects.toThrow('sold out');
    await until('both answers', () => Object.keys(answers).length === 2);
    expect(answers['line']).toMatchObject({ code: 'LOCK_TRANSACTION', outcome: 'rolledBack', key: 'stock' });
    expect(await at().written()).toEqual(['event']);
  });

  it('are refused at once if one waits for another in a new transaction', async () => {
    const { locks, requiresNew } = await start();
    const audit = (): Promise<unknown> =>
      requiresNew(() => locks.run('order', () => 'written', { waitTimeout: Infinity }));
    await expect(locks.run('order', audit)).rejects.toThrow(LockReentryError);
    const joined = locks.run('order', () => requiresNew(() => locks.run('order', () => 'joined', { reentrant: true })));
    await expect(joined).resolves.toBe('joined');
  });

  it('get a conflict if they wait for each other in one transaction', async () => {
    const { locks, transactions } = await start();
    const move = (from: string, to: string): Promise<unknown> =>
      locks.run(from, async () => {
        await sleep(20);
        return locks.run(to, () => 'moved', { waitTimeout: Infinity });
      });
    const both = (): Promise<unknown> => Promise.allSettled([move('a', 'b'), move('b', 'a')]);
    const message = expect.stringContaining('wait for each other');
    const answers = (await transactions.withTransaction(both)) as readonly PromiseSettledResult<unknown>[];
    expect(answers).toContainEqual({ status: 'fulfilled', value: 'moved' });
    expect(answers).toContainEqual({
      status: 'rejected',
      reason: expect.objectContaining({ code: 'LOCK_CONFLICT', message }),
    });
    await expect(move('a', 'b')).resolves.toBe('moved');
  });

  it('fail if another one that nobody awaits has made the transaction unusable', async () => {
    const { locks, query } = await start();
    const failing: Promise<unknown>[] = [];
    const paying = locks.run('order', async () => {
      await query("INSERT INTO writes VALUES ('paid')");
      failing.push(locks.run('mail', () => query('SELECT nonsense')).catch((error: unknown) => error));
      await sleep(50);
      return 'paid';
    });
    if (database.name === 'PostgreSQL') {
      await expect(paying).rejects.toMatchObject({ code: 'LOCK_TRANSACTION', outcome: 'rolledBack' });
      expect(await at().written()).toEqual([]);
    } else {
      await expect(paying).resolves.toBe('paid'); // MySQL continues a transaction after a failed statement
      expect(await at().written()).toEqual(['paid']);
    }
    await Promise.all(failing);
  });

  it('are done once if two in one transaction are the same, with acquireWithin too', async () => {
    const { locks, transactions } = await start();
    let done = 0;
    const credit = async (): Promise<void> => {
      await sleep(30);
      done++;
    };
    await transactions.withTransaction(async () => {
      const one = (): Promise<unknown> => locks.once('event:1', credit, { remember: '1d' });
      await Promise.all([one(), one(), locks.once('event:2', credit, { remember: '1d' })]);
      const within = (): Promise<{ readonly done?: boolean }> =>
        locks.acquireWithin(transactions.tx, 'event:3', { once: '1d' });
      const answers = await Promise.all([within(), within(), within()]);
      expect(answers.filter((each) => !each.done)).toHaveLength(1);
    });
    expect(done).toBe(2);
  });
});
