// Runs Jest on a small module and its tests, which exist only in a working copy.
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findDetectingTests } from './detection';
import { WorkingCopy } from './working-copy';

const IMPORT = "import { answer } from '../lib/answer';";
const FILES = {
  'lib/answer.ts': 'export const answer = () => 42;',
  'test/fixed.test.ts': `${IMPORT} test('is (still) 42', () => expect(answer()).toBe(42));`,
  'test/renamed.test.ts': `${IMPORT} test('fails with ' + answer(), () => expect(true).toBe(false));`,
};

let folder: string;
let copy: WorkingCopy;

beforeAll(async () => {
  folder = realpathSync(mkdtempSync(join(tmpdir(), 'nestlock-mutants-')));
  copy = await WorkingCopy.into(folder);
  for (const [path, source] of Object.entries(FILES)) writeFileSync(join(folder, path), source);
});

afterAll(() => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));

function detect(to: string, suspect = 'fixed.test.ts') {
  const mutant = { name: 'example', breaks: '', file: 'answer.ts', from: '42', to, suspects: [suspect] };
  return findDetectingTests(mutant, copy, 'suspects');
}

test('a test that fails only with the mutant detects the mutant', async () => {
  expect(await detect('43')).toMatchObject([{ file: 'fixed.test.ts', test: 'is (still) 42' }]);
});

test.each([
  ['a syntax error', '42 +'],
  ['an undeclared name', 'undeclared'],
])('a mutant with %s does not count as detected', async (_, to) => {
  await expect(detect(to)).rejects.toThrow('Expected the mutant to be valid code');
});

test('a failure does not count if the test cannot be repeated without the mutant', async () => {
  await expect(detect('43', 'renamed.test.ts')).rejects.toThrow('Expected jest to run "fails with 43"');
});
