// ioredis and zookeeper have their tests in their own folders.
import { readFileSync } from 'node:fs';
import { LockConfigError, LockService } from 'nestlock';
import { mongoBackend } from 'nestlock/mongodb';
import { mysqlBackend } from 'nestlock/mysql';
import { postgresBackend } from 'nestlock/postgres';

jest.mock('pg/package.json', () => ({ version: '7.18.2' }));
jest.mock('mongodb/package.json', () => ({ version: '5.9.2' }));
// mysqlBackend() reads the manifest as a file.
jest.mock('node:fs', () => ({ ...jest.requireActual<object>('node:fs'), readFileSync: jest.fn() }));
jest.mocked(readFileSync).mockReturnValue('{ "version": "2.3.3" }');

it.each([
  ['pg 8, found 7.18.2. Run: npm install pg@8', () => postgresBackend('postgres://127.0.0.1:1/app')],
  ['mysql2 3, found 2.3.3. Run: npm install mysql2@3', () => mysqlBackend('mysql://127.0.0.1:1/app')],
  ['mongodb 6, 7 and 8, found 5.9.2. Run: npm install mongodb@8', () => mongoBackend('mongodb://127.0.0.1:1/app')],
])('the boot fails with a driver that is too old: %s', async (message, createBackend) => {
  const booting = Promise.try(() => new LockService({ backend: createBackend() }).open());
  await expect(booting).rejects.toThrow(LockConfigError);
  await expect(booting).rejects.toThrow(`works with ${message}`);
});
