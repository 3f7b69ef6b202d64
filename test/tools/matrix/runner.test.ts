import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readPage } from '../../docs/pages';
import { nonEmpty } from '../../support/non-empty';
import type { Component, Versions } from './components';
import { type Installed, Installer } from './installer';
import { selectRows } from './plan';
import { report } from './report';
import { type Row, ROWS } from './rows';
import { runRow } from './run-row';

const ROW: Row = {
  name: 'example',
  versions: { MySQL: '8.4.2' },
  suites: [
    { uses: ['MySQL'], files: ['conformance/mysql-lease'] },
    { uses: ['node:sqlite'], files: ['conformance/sqlite'] },
  ],
};

const REPORTED: Versions = { 'Node.js': '24.0.0', 'node:sqlite': '(SQLite 3)' };

/** Returns a project whose components report these versions, and in which each test file has one test. */
function projectWith(versions: Versions, failures: string[] = []) {
  return {
    link: jest.fn(),
    probe: async () => ({ ...REPORTED, ...versions }),
    test: jest.fn(async (_: unknown, files: readonly string[]) => ({ passed: files.length, skipped: 0, failures })),
  };
}

function installerWith(install: () => Promise<Installed>) {
  return { node: install, nest: install, server: install, driver: install };
}

const installer = installerWith(async () => ({ version: '8.4.2', path: '/servers/bin' }));

describe('the arguments', () => {
  it('select all rows by default, or the named rows', () => {
    expect(selectRows(ROWS, [])).toEqual(ROWS);
    expect(selectRows(ROWS, ['latest', 'ci']).map(({ name }) => name)).toEqual(['ci', 'latest']);
  });

  it('select test files, so that the servers of other files are not installed', () => {
    expect(selectRows([ROW], ['--files=sqlite'])).toEqual([{ ...ROW, suites: [ROW.suites[1]] }]);
  });

  it('are rejected if they match nothing', () => {
    expect(() => selectRows([ROW], ['exmple'])).toThrow('Expected a row (example) or --files=TEXT, got "exmple".');
    expect(() => selectRows([ROW], ['--files=oracle'])).toThrow('to match a test file, got "oracle"');
    expect(() => selectRows([ROW], ['--files=sqlite', '--files=oracle'])).toThrow('a test file, got "oracle"');
  });
});

describe('a row', () => {
  it('passes, and shows the reported versions', async () => {
    const { text, exitCode } = report([await runRow(ROW, installer, projectWith({ MySQL: '8.4.2' }))], true);
    expect(text).toMatch(/\| example \| passed \| 2 .*MySQL 8\.4\.2 \|/);
    expect(exitCode).toBe(0);
  });

  it('replaces all packages of Nest, and fails if the tests would load another version', async () => {
    const row: Row = {
      name: 'nest',
      versions: { Nest: 'latest' },
      suites: [{ uses: ['Nest'], files: ['nest/leader'] }],
    };
    const latest = installerWith(async () => ({ version: '12.9.0', path: '/latest/@nestjs' }));
    const project = projectWith({ Nest: '12.8.0' });

    const { failures } = await runRow(row, latest, project);
    expect(project.link).toHaveBeenCalledWith({ '@nestjs': '/latest/@nestjs' });
    expect(failures).toEqual(['Expected Nest 12.9.0, got 12.8.0.']);
  });

  it('fails if a test fails', async () => {
    const result = await runRow(ROW, installer, projectWith({ MySQL: '8.4.2' }, ['a test']));
    expect(report([result], false)).toEqual({
      text: expect.stringContaining('FAILED in example: a test'),
      exitCode: 1,
    });
  });

  it('fails if all its tests are skipped', async () => {
    const project = projectWith({ MySQL: '8.4.2' });
    project.test.mockResolvedValue({ passed: 0, skipped: 2, failures: [] });
    const result = await runRow(ROW, installer, project);
    expect(report([result], false)).toEqual({ text: expect.stringContaining('Expected a test to run'), exitCode: 1 });
  });

  it.each([
    [{ MySQL: '8.0.19' }, 'Expected MySQL 8.4.2, got 8.0.19.'],
    [{}, 'Expected MySQL to run, but the tests would use another product.'],
  ])('fails without running tests if the server reports %j', async (versions, message) => {
    const project = projectWith(versions);
    const result = await runRow(ROW, installer, project);
    expect(report([result], false)).toEqual({ text: expect.stringContaining(message), exitCode: 1 });
    expect(project.test).not.toHaveBeenCalled();
  });

  it('fails if a package cannot be installed, and runs the other tests', async () => {
    const failing = installerWith(() => Promise.reject(new Error('no such version')));
    const result = await runRow(ROW, failing, projectWith({}));
    expect(result).toMatchObject({ passed: 1, leftOut: ['conformance/mysql-lease'] });
    expect(report([result], false)).toEqual({ text: expect.stringContaining('no such version'), exitCode: 1 });
  });

  it('fails without micromamba if one of the remaining tests fails', async () => {
    const withoutMicromamba = new Installer('/nonexistent', '/nonexistent/micromamba');
    const result = await runRow(ROW, withoutMicromamba, projectWith({}, ['a test']));
    expect(report([result], false).exitCode).toBe(1);
  });

  it('lists what it left out without micromamba, which fails only in CI', async () => {
    const result = await runRow(ROW, new Installer('/nonexistent', '/nonexistent/micromamba'), projectWith({}));
    const { text, exitCode } = report([result], false);
    expect(text).toContain(
      'LEFT OUT of example: conformance/mysql-lease\n  needs MySQL 8.4.2: micromamba is not in PATH',
    );
    expect(text).toContain('| example | INCOMPLETE | 1 ');
    expect([exitCode, report([result], true).exitCode]).toEqual([0, 1]);
  });
});

it('docs/internals/guarantees.md lists exactly the versions that the rows pin', () => {
  const nameOf = (component: string): string => component.replace(/`| \d+$/g, '');
  const pinned = ROWS.flatMap(({ versions }) => Object.entries(versions) as [Component, string][]);
  const [head, ...rows] = readPage('docs/internals/guarantees.md').tables.find(
    ({ rows }) => rows[0]![0] === 'Component',
  )!.rows;
  const column = head!.findIndex((title) => title.includes('test:matrix'));
  const listed = rows.flatMap((cells) =>
    (cells[column]!.match(/\d+(\.\d+)+|latest/g) ?? []).map((version) => `${nameOf(cells[0]!)} ${version}`),
  );
  expect(new Set(listed)).toEqual(new Set(pinned.map(([component, version]) => `${nameOf(component)} ${version}`)));
});

it('the row latest-nest runs the tests of all assumptions about Nest', () => {
  const { tables } = readPage('docs/internals/guarantees.md');
  const assumptions = tables.find(({ rows }) => rows[0]![0] === 'nestlock assumes that')!;
  const named = assumptions.rows.flatMap((cells) => cells[2]!.match(/(?<=test\/)[\w/-]+/g) ?? []);

  const [row] = selectRows(ROWS, ['latest-nest']);
  const files = row!.suites.flatMap((suite) => suite.files);
  expect(files).toEqual(expect.arrayContaining(nonEmpty(named, 'a test file')));
});

it('the rows name only test files that exist', () => {
  const files = ROWS.flatMap(({ suites }) => suites.flatMap((suite) => suite.files));
  expect(files).toContain('backends/redis/conformance');
  expect(files.filter((file) => !existsSync(join(__dirname, '../..', `${file}.test.ts`)))).toEqual([]);
});
