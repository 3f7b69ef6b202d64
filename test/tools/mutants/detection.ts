import type { Copy, Failure } from './working-copy';
import type { Mutant } from './mutant';

/** Which test files are asked: the suspects; then the others that reach the file, until one notices; or all that reach it. */
export type Depth = 'suspects' | 'first' | 'all';

type Tests = Pick<Copy, 'with' | 'reaching' | 'test'>;

/**
 * Resolves with the tests that notice the mutant. A test that fails without it, too, proves nothing.
 *
 * @throws Error if there is such a test
 */
export async function tryOut(mutant: Mutant, copy: Tests, depth: Depth): Promise<readonly Failure[]> {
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
  for (const { file, test } of new Map(failures.map((each) => [each.file, each])).values()) {
    const [broken] = await copy.test([file], { first: true, only: test });
    if (broken) throw new Error(`Expected test/${file} to pass without the mutant, but it has failed: ${broken.test}`);
  }
  return failures;
}
