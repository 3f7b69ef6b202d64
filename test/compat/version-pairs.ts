import { closeAll } from './service';
import { present, releases, type Version } from './versions';

/**
 * Plays a scene with each release and the present version, in both orders. A release that does not get on with itself
 * or an earlier one is no measure: then the earlier one decides.
 *
 * @param play - rejects when the two do not get on with each other
 * @param those - the releases that the scene is about
 */
export function testVersionPairs(
  scene: string,
  play: (first: Version, second: Version) => Promise<void>,
  those: readonly Version[] = releases,
): void {
  const meet = async (first: Version, second: Version): Promise<unknown> => {
    try {
      await play(first, second);
      return undefined;
    } catch (error) {
      return error;
    } finally {
      await closeAll();
    }
  };
  const isNoMeasure = async (release: Version): Promise<boolean> => {
    for (const earlier of releases.slice(0, releases.indexOf(release) + 1)) {
      if ((await meet(earlier, release)) || (await meet(release, earlier))) return true;
    }
    return false;
  };
  for (const release of those) {
    for (const [first, second] of [
      [release, present],
      [present, release],
    ] as const) {
      it(`${scene}: ${first.name}, then ${second.name}`, async () => {
        const error = await meet(first, second);
        if (error !== undefined && !(await isNoMeasure(release))) throw error;
      });
    }
  }
}
