// Defines which files belong in the published package. test/package/packed-files.test.ts checks these rules.

/** The files that the package contains besides the build and the manual. */
const PROJECT_FILES = [
  'package.json',
  'README.md',
  'LICENSE',
  'CHANGELOG.md',
  'SECURITY.md',
  'bench/README.md',
  'bench/results.md',
];

/** Matches the pages of the manual, their pictures, and the source files that they link to. */
const MANUAL_FILE =
  /^(docs\/.+\.md|docs\/pictures\/[^/]+\.(png|svg)|sample-app\/(custom-backend|dispatcher|payments|snippets)\/[^/]+\.ts)$/;

/** Returns the paths to which the build compiles a file of `lib/`. */
function outputsOf(source) {
  const path = source.replace(/^lib\//, 'dist/');
  return {
    code: path.replace(/\.(m?)ts$/, '.$1js'),
    declaration: path.replace(/\.(m?)ts$/, '.d.$1ts'),
  };
}

/**
 * Compares the contents of a tarball with the intended contents. All paths are relative to the project's root, and use
 * forward slashes.
 *
 * @param packed - the files in the tarball
 * @param sources - the TypeScript files in `lib/`
 */
function comparePackedFiles(packed, sources) {
  const outputs = sources.map(outputsOf);
  const required = [...PROJECT_FILES, ...outputs.map(({ code }) => code)];
  // Declarations are optional, because the build deletes those that no entry point references.
  const allowed = new Set([...required, ...outputs.map(({ declaration }) => declaration)]);

  return {
    unexpected: packed.filter((path) => !allowed.has(path) && !MANUAL_FILE.test(path)),
    missing: required.filter((path) => !packed.includes(path)),
  };
}

module.exports = { PROJECT_FILES, comparePackedFiles };
