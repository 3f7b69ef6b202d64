import { randomInt } from 'node:crypto';
import { Random } from '../../../tools/chaos/random';

/** Makes the random delays between polls depend only on the seed. The test file must mock `randomInt`. */
export function seedDelays(seed: number): void {
  const random = new Random(seed);
  jest
    .mocked<(from: number, to: number) => number>(randomInt)
    .mockImplementation((from, to) => random.between(from, to - 1));
}
