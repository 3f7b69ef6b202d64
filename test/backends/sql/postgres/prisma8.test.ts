// What Prisma 8 needs beyond the cases that all ORMs share: see ../orms.test.ts and ../transactions/.
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { updateVersioned } from 'nestlock/postgres';
import { prisma8Client } from '../../../support/orms/prisma8';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';

let db: any;
afterEach(() => db.close()); // before `useDatabase` checks for leftover connections

const at = useDatabase(DATABASES[0]!);

beforeEach(() => {
  db = prisma8Client(at().server.url);
});

const transactional = () => at().service({ strategy: 'transaction', commandTimeout: '1m' }, { waitTimeout: '3m' });

describe('acquireWithin', () => {
  it('loses no update, and runs work with "once" in the first transaction that commits', async () => {
    const locks = await transactional();
    await at().query('CREATE TABLE "Account" (id int PRIMARY KEY, balance int)', 'INSERT INTO "Account" VALUES (1, 0)');

    const deposit = async (tx: any, paymentId: number): Promise<void> => {
      await locks.acquireWithin(tx, 'account:1');
      const { done } = await locks.acquireWithin(tx, `deposit:${paymentId}`, { once: '1h' });
      if (done) return;

      const account = tx.orm.public.Account.where({ id: 1 });
      const { balance } = await account.first();
      await account.updateFirst({ balance: balance + 1 });
    };
    const declined = db.transaction(async (tx: unknown) => {
      await deposit(tx, 0);
      throw new Error('Declined');
    });
    await expect(declined).rejects.toThrow('Declined');

    const paymentIds = Array.from({ length: 16 }, (_, i) => i % 8);
    await Promise.all(paymentIds.map((id) => db.transaction((tx: unknown) => deposit(tx, id))));

    expect(await at().query('SELECT balance FROM "Account"')).toEqual([{ balance: 8 }]);
    await at().query('DROP TABLE "Account"');
  });

  it('refuses the client, which has no transaction', async () => {
    const locks = await transactional();

    await expect(locks.acquireWithin(db, 'k')).rejects.toThrow('needs an open transaction');
  });

  it('refuses a transaction of another database system', async () => {
    const locks = await transactional();

    const call = db.transaction(({ nativeEnums: _, ...other }: any) => locks.acquireWithin(other, 'k'));

    await expect(call).rejects.toThrow('nestlock supports Prisma 8 only on PostgreSQL.');
  });

  it('keeps the lock of a savepoint until the commit', async () => {
    const locks = await transactional();

    await db.transaction(async (tx: any) => {
      await tx.transaction((inner: unknown) => locks.acquireWithin(inner, 'k'));
      expect(await locks.tryAcquire('k')).toBeNull();
    });

    expect(await locks.run('k', () => 'ran')).toBe('ran');
  });

  it('leaves the transaction usable after an abort', async () => {
    const locks = await transactional();
    await using _holder = await locks.acquire('k');

    const token = await db.transaction(async (tx: unknown) => {
      const ending = new AbortController();
      const waiting = locks.acquireWithin(tx, 'k', { signal: ending.signal });
      await at().waiting();
      ending.abort(new Error('No longer needed'));
      await expect(waiting).rejects.toThrow('No longer needed');
      return locks.acquireWithin(tx, 'other');
    });

    expect(token).toMatchObject({ fencingToken: expect.any(BigInt) });
  });
});

describe('updateVersioned', () => {
  const ID = '0b0e7a52-5f0c-4d0e-9d55-6a3c1f3f7e01';

  it.each<[type: string, value: unknown, stored: string | null]>([
    ['text', null, null],
    ['int', null, null],
    ['text', `it's = $2 \\x41`, `it's = $2 \\x41`],
    ['boolean', false, 'false'],
    ['bigint', 2n ** 60n + 1n, '1152921504606846977'],
    ['numeric', 0.1, '0.1'],
    ['numeric', { toJSON: () => '1.10' }, '1.10'],
    ['timestamp', new Date('2030-01-02T03:04:05.678Z'), '2030-01-02 03:04:05.678'],
    ['bytea', Buffer.from([0, 255]), '\\x00ff'],
    ['jsonb', { tags: ['"'] }, '{"tags": ["\\""]}'],
    ['text[]', ['a"\\,', null, 'NULL'], '{"a\\"\\\\,",NULL,"NULL"}'],
    ['int[]', [[1], [2]], '{{1},{2}}'],
  ])('writes a column of the type %s from %p', async (type, value, stored) => {
    await at().query(
      'DROP TABLE IF EXISTS item',
      `CREATE TABLE item (id uuid PRIMARY KEY, "price$1" ${type}, version int)`,
      `INSERT INTO item VALUES ('${ID}', NULL, 1)`,
    );

    const update = { table: 'item', id: ID, version: 1, set: { price$1: value } };
    await db.transaction((tx: unknown) => updateVersioned(tx, update));

    expect(await at().query('SELECT "price$1"::text AS stored, version FROM item')).toEqual([{ stored, version: 2 }]);
  });
});

describe('"prisma db update"', () => {
  /** Applies the contract through Prisma's control API, and resolves with the names of the operations that it plans. */
  async function updateDatabase(url: string, mode: 'plan' | 'apply'): Promise<string> {
    const folder = mkdtempSync(join(tmpdir(), 'nestlock-prisma8-'));
    const script = join(__dirname, 'prisma8.fixture.ts');
    const args = ['-r', join(__dirname, '../../../../scripts/typescript.cjs'), script, url, mode, folder];
    try {
      const { stdout } = await promisify(execFile)(process.execPath, args);
      return stdout;
    } finally {
      rmSync(folder, { recursive: true });
    }
  }

  it('leaves alone the lock table that nestlock has created with its defaults', async () => {
    await at().query('CREATE DATABASE shop');
    const url = Object.assign(new URL(at().server.url), { pathname: '/shop' }).href;
    expect(await updateDatabase(url, 'apply')).toContain('Account');

    const locks = await at().service({ url });
    await locks.run('k', () => undefined);

    expect(await updateDatabase(url, 'plan')).toBe('');
  });
});
