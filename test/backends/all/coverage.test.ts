import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { SqlStrategy } from '../../../lib/backends/sql/database/options';

/** The suites that each SQL strategy runs. The compiler rejects this table if a strategy is missing. */
const SQL_SUITES: Record<SqlStrategy, readonly string[]> = {
  lease: ['conformance', 'faults'],
  transaction: ['conformance', 'faults'],
  optimistic: ['conformance'], // no fault suite, because this strategy holds no lock that a fault could affect
};

/** The folders of the backends, relative to both lib/backends and test/backends. */
const folders = readdirSync(join(__dirname, '../../../lib/backends'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.backend.ts'))
  .map((file) => dirname(file).replaceAll('\\', '/'));

function suitesOf(folder: string): string[] {
  if (folder === 'memory') return ['conformance'];
  if (!folder.startsWith('sql/')) return ['conformance', 'faults'];
  return Object.entries(SQL_SUITES).flatMap(([strategy, suites]) => suites.map((suite) => `${suite}-${strategy}`));
}

describe('every backend has a conformance test and a fault test', () => {
  test('the backends are found', () => {
    const known = ['memory', 'mongodb', 'redis', 'sql/mysql', 'sql/postgres', 'sqlite', 'zookeeper'];
    expect(folders).toEqual(expect.arrayContaining(known));
  });

  test.each(folders)('%s', (folder) => {
    const missing = suitesOf(folder).filter((suite) => {
      const file = join(__dirname, '..', folder, `${suite}.test.ts`);
      const call = suite.startsWith('faults') ? 'describeFaults(' : 'lockBackendCases(';
      return !existsSync(file) || !readFileSync(file, 'utf8').includes(call);
    });
    expect(missing.map((suite) => `test/backends/${folder}/${suite}.test.ts`)).toEqual([]);
  });
});
