import { nonEmpty } from '../support/non-empty';
import { closeAll } from './service';
import { present, releases, testedOf, type Version } from './versions';

/**
 * Declares tests that run a scenario with each release and the present version, in both orders. Every failure counts.
 *
 * @param play - rejects if the two versions are incompatible
 * @param testedReleases - the releases that the scenario applies to. Give the reason for each release that you leave out.
 */
export function testVersionPairs(
  scene: string,
  play: (first: Version, second: Version) => Promise<void>,
  testedReleases: readonly Version[] = releases,
): void {
  for (const release of nonEmpty(testedOf(testedReleases), 'a release')) {
    for (const [first, second] of [
      [release, present],
      [present, release],
    ] as const) {
      it(`${scene}: ${first.name}, then ${second.name}`, () => play(first, second).finally(closeAll));
    }
  }
}
