import * as nestlock from '../../../lib';
import { blockWith } from '../pages';
import { run } from '../run';

const file = (name: string) => blockWith('docs/guide/dynamic-jobs.md', `// src/${name}.ts`);

/** Loads the three files of "From a database". The replacements apply to the dispatcher. */
export async function loadPage(replace: Record<string, string> = {}) {
  const entity = await run(file('schedule'));
  const service = await run(file('schedule.service'), { modules: { './schedule.js': entity } });
  const modules = { nestlock, './schedule.js': entity, './schedule.service.js': service };
  const dispatcher = await run(file('schedule.dispatcher'), { modules, replace });
  return { ...entity, ...service, ...dispatcher };
}
