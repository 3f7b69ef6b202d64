// Runs the present sources and a release in one application, as a monorepo does if its packages depend on different versions.
import { realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { version } from '../../package.json';
import { root } from '../package/npm';
import { reportOf, spawnScript } from '../support/processes/spawn';
import type { JobReport } from './copies-job.fixture';
import type { Report } from './copies.fixture';
import { entriesOf, releaseNamed, releases } from './versions';

const SOURCES = join(root, 'lib/index.ts');
const minorOf = (name: string): string => name.split('.', 2).join('.');

const boot = (host: string, library: string): Promise<Report> =>
  reportOf(spawnScript(join(__dirname, 'copies.fixture.ts'), [host, library]));

const WORKING = {
  warnings: [],
  responses: [{ result: ['cart:7', 'reentered'], isHeldAtCommit: true }, { payments: 1 }],
};

it('a single copy works, without a warning', async () => {
  expect(await boot(SOURCES, SOURCES)).toEqual(WORKING);
});

describe.each(['the present version', 'the release'])('if %s provides LockModule', (provider) => {
  const bootWith = (file: string) => (provider === 'the release' ? boot(file, SOURCES) : boot(SOURCES, file));

  it.each(['0.3.0', '0.4.0', '0.4.1', '0.4.2', '0.4.3'])(
    'a job runs once per tick on two instances, with %s',
    async (released) => {
      const release = releaseNamed(released);
      const file = await realpath((await entriesOf(release, 'default')).get('nestlock')!);
      const copies = provider === 'the release' ? [file, SOURCES] : [SOURCES, file];
      const report = await reportOf<JobReport>(spawnScript(join(__dirname, 'copies-job.fixture.ts'), copies));
      expect(report.errors).toEqual([]);
      expect(new Set(report.ticks).size).toBe(3);
    },
  );

  for (const release of releases) {
    const entry = async () => realpath((await entriesOf(release, 'default')).get('nestlock')!);
    if (minorOf(release.name) === minorOf(version)) {
      it(`${release.name} works with the present version, without a warning`, async () => {
        expect(await bootWith(await entry())).toEqual(WORKING);
      });
    } else {
      it(`the boot warns about ${release.name}, and names the folders of both copies`, async () => {
        const file = await entry();
        const report = await bootWith(file);
        const warnings = report.warnings.filter((each) => each.includes('same minor version'));
        const warning = expect.stringContaining(`${release.name} in ${dirname(dirname(file))}`);
        // Since 0.3.0, each copy logs its own warning.
        expect(warnings).toEqual(/^0\.[12]\./.test(release.name) ? [warning] : [warning, warning]);
        expect(warnings[0]).toContain(`${version} in ${await realpath(root)}`);
        if (release.name === '0.3.0') expect(report).toEqual({ ...WORKING, warnings });
      });
    }
  }
});
