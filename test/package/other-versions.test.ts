import { DRIVERS, NONE, probeDrivers, UNREACHABLE } from './drivers';
import { makeProject, type Project } from './project';

const refused = (expected: string) => ({
  boot: expect.stringMatching(`^LockConfigError: ${expected}$`) as string,
  lock: 'LockConfigError',
});

const REFUSED = {
  ioredis: refused('redisBackend\\(\\) works with ioredis 5 and 6, found 4\\..+\\. Run: npm install ioredis@6'),
  mysql2: refused('mysqlBackend\\(\\) works with mysql2 3, found 2\\..+\\. Run: npm install mysql2@3'),
};

describe('with drivers in versions that are not supported', () => {
  let project: Project;
  // Creates a project with unsupported driver versions. Installing nestlock must still succeed, because an application may need these
  // versions for other purposes while its locks use a different backend.
  const withPg = async (pg: string) =>
    (project = await makeProject({ nest: '12', packages: ['ioredis@4', 'mysql2@2', pg] }));
  afterEach(() => project?.remove());

  it('those that are not used do not disturb, those that are used say what to install', async () => {
    const found = await probeDrivers(await withPg('pg'));
    expect(found).toMatchObject({ ...NONE, ...REFUSED, pg: UNREACHABLE });
    expect(Object.keys(found as object).sort()).toEqual(['none', ...Object.keys(DRIVERS)].sort());
  });

  it('so does the one of PostgreSQL', async () => {
    expect(await probeDrivers(await withPg('pg@7'))).toMatchObject({
      ...NONE,
      ...REFUSED,
      pg: refused('postgresBackend\\(\\) works with pg 8, found 7\\..+\\. Run: npm install pg@8'),
    });
  });
});
