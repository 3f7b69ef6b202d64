import { nonEmpty } from '../support/non-empty';
import { closeAll } from './service';
import { present, releases, testedOf, type Version } from './versions';

/**
 * Declares tests that run a scenario with each release and the present version, in both orders. A failure is ignored
 * if the release also fails the scenario with itself or with an earlier release, provided that the present version passes it with itself.
 *
 * @param play - rejects if the two versions are incompatible
 * @param testedReleases - the releases that the scenario applies to
 */
export function testVersionPairs(
  scene: string,
  play: (first: Version, second: Version) => Promise<void>,
  testedReleases: readonly Version[] = releases,
): void {
  const errorOfPair = async (first: Version, second: Version): Promise<unknown> => {
    try {
      await play(first, second);
      return undefined;
    } catch (error) {
      return error;
    } finally {
      await closeAll();
    }
  };
  const isAlreadyIncompatible = async (release: Version): Promise<boolean> => {
    for (const earlier of releases.slice(0, releases.indexOf(release) + 1)) {
      if ((await errorOfPair(earlier, release)) || (await errorOfPair(release, earlier))) return true;
    }
    return false;
  };
  for (const release of nonEmpty(testedOf(testedReleases), 'a release')) {
    for (const [first, second] of [
      [release, present],
      [present, release],
    ] as const) {
      it(`${scene}: ${first.name}, then ${second.name}`, async () => {
        const error = await errorOfPair(first, second);
        if (error === undefined) return;
        if (!(await isAlreadyIncompatible(release)) || (await errorOfPair(present, present))) throw error;
      });
    }
  }
}
