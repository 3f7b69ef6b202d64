import type { WorkingCopy, Failure } from './working-copy';
import type { Mutant } from './mutant';

/**
 * Which test files are run:
 * - `suspects`: only the mutant's suspects
 * - `first`: the suspects, and then the other tests that import the mutated file, until one test fails
 * - `all`: all tests that import the mutated file
 */
export type Depth = 'suspects' | 'first' | 'all';

/** Matches the error of code that uses an undeclared name, as a mutant does after a variable was renamed. */
const UNDECLARED = /ReferenceError: \S+ is not defined/;
/** Matches the error of a module that cannot be compiled or loaded. */
const UNLOADABLE = /Syntax ?Error|Cannot find module/;

type Tests = Pick<WorkingCopy, 'with' | 'reaching' | 'test'>;

/**
 * Returns the tests that detect the mutant.
 *
 * @throws Error if a failure proves nothing, because the mutant is invalid code or the test also fails without it
 */
export async function findDetectingTests(mutant: Mutant, copy: Tests, depth: Depth): Promise<readonly Failure[]> {
  const { suspects } = mutant;
  const failures = await copy.with(mutant, async () => {
    const others = async () => (await copy.reaching(mutant.file)).filter((file) => !suspects.includes(file));
    if (depth === 'all') return copy.test([...suspects, ...(await others())]);
    const found = await copy.test(suspects, { first: true });
    return (found.length > 0 || depth === 'suspects' ? found : await copy.test(await others(), { first: true })).slice(
      0,
      1,
    );
  });

  const invalid = failures.find(isOfInvalidCode);
  if (invalid)
    throw new Error(`Expected the mutant to be valid code, but test/${invalid.file} got:\n${invalid.message}`);

  for (const { file, test } of new Map(failures.map((each) => [each.file, each])).values()) {
    const [broken] = await copy.test([file], { first: true, only: test });
    if (broken) throw new Error(`Expected test/${file} to pass without the mutant, but it has failed: ${broken.test}`);
  }
  return failures;
}

function isOfInvalidCode({ test, message }: Failure): boolean {
  const hasFileFailed = test === '';
  return UNDECLARED.test(message) || (hasFileFailed && UNLOADABLE.test(message));
}
