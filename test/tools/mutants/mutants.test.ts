import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { nonEmpty } from '../../support/non-empty';
import type { Failure } from './working-copy';
import { MUTANTS, mutated, shardOf } from './mutants';
import { type Depth, findDetectingTests } from './detection';

test('each mutant has a name of its own, fits its file, and suspects tests that exist', () => {
  expect(new Set(MUTANTS.map(({ name }) => name)).size).toBe(MUTANTS.length);
  for (const mutant of nonEmpty(MUTANTS, 'a mutant')) {
    const source = readFileSync(join(__dirname, '../../../lib', mutant.file), 'utf8');
    expect(mutated(mutant, source)).not.toBe(source);
    expect(mutant.suspects.filter((file) => !existsSync(join(__dirname, '../..', file)))).toEqual([]);
  }
});

test('the shards together contain each mutant once', () => {
  const shards = [1, 2, 3].map((index) => shardOf(MUTANTS, `${index}/3`));
  expect(shards.flat()).toHaveLength(MUTANTS.length);
  expect(new Set(shards.flat())).toEqual(new Set(MUTANTS));
  for (const shard of shards) expect(shard.length).toBeLessThanOrEqual(Math.ceil(MUTANTS.length / 3));
});

test.each(['0/3', '4/3', '2', '1/2/3', ''])('the shard "%s" is rejected', (shard) => {
  expect(() => shardOf(MUTANTS, shard)).toThrow('Expected --shard to be <index>/<count>');
});

test('a shard without a mutant is rejected', () => {
  expect(() => shardOf(MUTANTS.slice(0, 1), '2/2')).toThrow('Expected --shard to select a mutant');
});

/**
 * Returns the files that are reported to detect a mutant whose suspect is `a`.
 *
 * @param broken - the files that also fail without the mutant
 */
async function noticing(depth: Depth, failing: readonly string[], broken: readonly string[] = []): Promise<string[]> {
  let now = broken;
  const copy = {
    async with<T>(_: unknown, work: () => Promise<T>): Promise<T> {
      now = failing;
      return work().finally(() => (now = broken));
    },
    reaching: async () => ['c', 'b', 'a'],
    test: async (files: readonly string[]): Promise<Failure[]> =>
      files.filter((file) => now.includes(file)).map((file) => ({ file, test: 'it', message: '' })),
  };
  return (await findDetectingTests({ ...MUTANTS[0]!, suspects: ['a'] }, copy, depth)).map(({ file }) => file);
}

test('the suspects are asked first, and the others as far as was said', async () => {
  expect(await noticing('first', ['a', 'b'])).toEqual(['a']);
  expect(await noticing('first', ['b'])).toEqual(['b']);
  expect(await noticing('first', [])).toEqual([]);
  expect(await noticing('suspects', ['b'])).toEqual([]);
  expect(await noticing('all', ['a', 'b'])).toEqual(['a', 'b']);
});

test('a test that fails anyway has noticed nothing', async () => {
  await expect(noticing('first', ['a'], ['a'])).rejects.toThrow('Expected test/a to pass without the mutant');
});
