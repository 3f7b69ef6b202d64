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

it('names the cause if Node.js has no node:sqlite', () => {
  jest.spyOn(process, 'getBuiltinModule').mockReturnValue(undefined);
  expect(() => loadOn({}).openDatabase(newFile())).toThrow(
    /needs node:sqlite.*without the flag --no-experimental-sqlite/,
  );
});
