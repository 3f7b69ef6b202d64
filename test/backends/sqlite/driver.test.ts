import { existsSync } from 'node:fs';
import type * as database from '../../../lib/backends/sqlite/database';
import { newFile } from './support';

const { versions } = process;

afterEach(() => {
  jest.restoreAllMocks();
  Object.defineProperty(process, 'versions', { value: versions });
});

/** Loads the module anew, as on a runtime that reports these versions. */
function loadOn(runtime: Record<string, string>): typeof database {
  Object.defineProperty(process, 'versions', { value: { ...versions, ...runtime }, configurable: true });
  jest.resetModules();
  return jest.requireActual('../../../lib/backends/sqlite/database');
}

it.each(['bun', 'deno'])('refuses %s before it creates the file', (runtime) => {
  const file = newFile();
  expect(() => loadOn({ [runtime]: '2.0.0' }).openDatabase(file)).toThrow('does not support Bun or Deno');
  expect(existsSync(file)).toBe(false);
});

describe('without node:sqlite', () => {
  /** Mocks better-sqlite3 with the given version and a constructor that throws `message`. Returns the mock and `loadSqlite`. */
  function loaderWith(version: string, message: string) {
    jest.spyOn(process, 'getBuiltinModule').mockReturnValue(undefined);
    const driver = jest.fn(() => {
      throw new Error(message);
    });
    jest.doMock('better-sqlite3', () => driver);
    jest.doMock('better-sqlite3/package.json', () => ({ version }));
    return { driver, loadSqlite: loadOn({ node: '20.19.0' }).loadSqlite };
  }

  it('advises to install a missing driver', () => {
    const { loadSqlite } = loaderWith('', "Cannot find module 'better-sqlite3'\nRequire stack: …");
    expect(loadSqlite).toThrow('run: npm install better-sqlite3@12');
  });

  it('names the cause if the native addon is not built', () => {
    const { loadSqlite } = loaderWith('12.0.0', 'Could not locate the bindings file. Tried:\n → build/Release');
    expect(loadSqlite).toThrow(/Could not locate the bindings file.*pnpm approve-builds.*npm rebuild better-sqlite3/);
  });

  it('does not load a version that crashes Node.js 20', () => {
    const { loadSqlite, driver } = loaderWith('13.0.1', 'Segmentation fault');
    expect(loadSqlite).toThrow('this version needs Node.js 22');
    expect(driver).not.toHaveBeenCalled();
  });
});
