import { compile, programs, type Compiled } from './compiler';
import { expectCompatible } from './expect-compatible';
import { present, releases } from './versions';

/**
 * Checks whether a compiler error reports an unused expect-error directive. Such directives mark code that intentionally no longer
 * compiles with the present version, so they are unused with earlier releases.
 */
const isMark = (error: string): boolean => /TS2578: Unused '@ts-expect-error'/.test(error);

/** Intentionally removed API members, each with the reason. A key looks like `'nestlock: LockService.run'`. */
const MEANT: Readonly<Record<string, string>> = {};

describe('with the strictest options of the compiler', () => {
  let compiled: Compiled;
  beforeAll(async () => {
    compiled = await compile();
  });

  it.each(programs)('%s compiles as with a release', (program) => {
    const before = releases.map((release) => compiled.errors(release, program).filter((error) => !isMark(error)));
    expect(before).toContainEqual([]);
    expectCompatible(compiled.errors(present, program), 'a comment "@ts-expect-error meant: …" before that line');
  });

  it.each(releases)('everything that $name exports still exists', (release) => {
    const now = compiled.members(present);
    const members = [...compiled.members(release)];
    expect(members).toContain('nestlock: LockService.run');
    const lost = members.filter((member) => !now.has(member));
    expectCompatible(
      lost.filter((member) => !(member in MEANT)),
      '"MEANT" in test/compat/types.test.ts',
    );
  });

  it('no export that exists is listed as missing', () => {
    expect(Object.keys(MEANT).filter((member) => compiled.members(present).has(member))).toEqual([]);
  });
});
