// The runtime exports of each entry point of nestlock.
import { createRequire } from 'node:module';

const require = createRequire(__filename);
const { exports: entries } = require('nestlock/package.json') as { exports: object };

export const questions: Record<string, () => unknown> = {};
for (const path of Object.keys(entries)) {
  const entry = path.replace('.', 'nestlock');
  if (path.endsWith('.json')) continue;
  for (const [name, value] of Object.entries(require(entry) as object)) {
    questions[`${name} of ${entry}`] = () => typeof value;
  }
}
