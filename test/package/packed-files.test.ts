// Checks the rules in scripts/packed-files.cjs, which `npm run check:package` applies to the tarball.
const { PROJECT_FILES, comparePackedFiles } = jest.requireActual<{
  PROJECT_FILES: string[];
  comparePackedFiles(packed: string[], sources: string[]): { unexpected: string[]; missing: string[] };
}>('../../scripts/packed-files.cjs');

const SOURCES = ['lib/index.ts', 'lib/index.mts', 'lib/core/lock-engine.ts'];
const INTENDED = [
  ...PROJECT_FILES,
  'dist/index.js',
  'dist/index.d.ts',
  'dist/index.mjs',
  'dist/index.d.mts',
  'dist/core/lock-engine.js',
  'docs/guide/keys.md',
  'docs/pictures/live-page.png',
  'sample-app/dispatcher/next-run.ts',
];

it('accepts the build, the manual and the project files', () => {
  expect(comparePackedFiles(INTENDED, SOURCES)).toEqual({ unexpected: [], missing: [] });
});

it.each([
  '.env',
  'CONTRIBUTING.md',
  'RELEASING.md',
  'lib/index.ts',
  'dist/index.js.map',
  'dist/core/deleted-source.js',
  'docs/locks.db',
  'sample-app/src/main.ts',
  'test/compat/releases/nestlock-0.5.0.tgz',
])('reports the unexpected file %s', (path) => {
  expect(comparePackedFiles([...INTENDED, path], SOURCES)).toEqual({ unexpected: [path], missing: [] });
});

it.each(['LICENSE', 'dist/index.mjs', 'dist/core/lock-engine.js'])('reports the missing file %s', (path) => {
  const packed = INTENDED.filter((each) => each !== path);
  expect(comparePackedFiles(packed, SOURCES)).toEqual({ unexpected: [], missing: [path] });
});

export {};
