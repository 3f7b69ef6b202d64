import { readdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { IConfiguration } from 'dependency-cruiser';
import { nonEmpty } from '../support/non-empty';
import { root } from './npm';

// dependency-cruiser accepts a rule whose path matches no file, so moving a folder would silently disable its rule.
it('each import rule of npm run lint applies to a file', () => {
  const { forbidden = [] } = createRequire(__filename)('../../.dependency-cruiser.cjs') as IConfiguration;
  const files = ['lib', 'sample-app/src', 'demo'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((file) => `${folder}/${file}`),
  );
  const unused = nonEmpty(forbidden, 'an import rule').filter(({ from }) =>
    [from.path ?? []].flat().some((pattern) => !files.some((file) => new RegExp(pattern).test(file))),
  );
  expect(unused.map(({ name }) => name)).toEqual([]);
});
