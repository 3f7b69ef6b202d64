import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { ROWS } from './rows';

it('the weekly workflow has a job for each row of the matrix', () => {
  const text = readFileSync(join(__dirname, '../../../.github/workflows/matrix.yml'), 'utf8');
  const { jobs } = parse(text) as { jobs: { matrix: { strategy: { matrix: { row: string[] } } } } };
  expect(jobs.matrix.strategy.matrix.row).toEqual(ROWS.map(({ name }) => name));
});
