// Loads the files of sample-app/dispatcher, with the changes that "From a database" in dynamic-jobs.md describes.
import * as nestlock from '../../../lib';
import { exampleFile, readPage } from '../pages';
import { run } from '../run';

const PAGE = 'docs/guide/dynamic-jobs.md';

export type DatabaseType = 'postgres' | 'mysql';

export interface Variant {
  /** Whether to follow "Repeat a run until it succeeds". */
  readonly repeats?: boolean;
  /** The current time for the dispatcher's code, as an ISO string. Default: the real time. */
  readonly now?: string;
}

type Replacements = Record<string, string>;

/** Returns the first group of `pattern` in the page's paragraph on MySQL. */
function mysqlAdvice(pattern: RegExp): string {
  const paragraphs = readPage(PAGE).text.split('\n\n');
  const advice = paragraphs.find((paragraph) => paragraph.includes('In MySQL and MariaDB'))!;
  return pattern.exec(advice)![1]!;
}

/** Returns the TypeORM options that the page gives for the database. */
export function ormOptions(type: DatabaseType): { timezone?: string } {
  return type === 'mysql' ? { timezone: mysqlAdvice(/`timezone: '(.+?)'`/) } : {};
}

function entityChanges(type: DatabaseType): Replacements {
  return type === 'mysql' ? { "@Column('timestamptz')": mysqlAdvice(/`(@Column.+?)`/) } : {};
}

function nextRunChanges({ now }: Variant): Replacements {
  return now ? { 'tz: timeZone': `tz: timeZone, currentDate: '${now}'` } : {};
}

function dispatcherChanges({ repeats, now }: Variant): Replacements {
  const changes: Replacements = { '*/10 *': '* *' };
  if (repeats) changes['REPEAT_FAILED_RUNS = false'] = 'REPEAT_FAILED_RUNS = true';
  if (now) changes['new Date()'] = `new Date('${now}')`;
  return changes;
}

/** Returns the exports of all files, with a dispatcher that fires every second. */
export async function loadSources(type: DatabaseType, variant: Variant = {}) {
  const modules: Record<string, unknown> = { nestlock };

  async function load(name: string, replace: Replacements = {}) {
    const exported = await run(exampleFile('dispatcher', `${name}.ts`), { modules, replace });
    modules[`./${name}.js`] = exported;
    return exported;
  }

  const entity = await load('schedule.entity', entityChanges(type));
  const nextRun = await load('next-run', nextRunChanges(variant));
  const service = await load('schedule.service');
  await load('schedule.dispatcher', dispatcherChanges(variant));
  const module = await load('dispatcher.module');
  return { ...entity, ...nextRun, ...service, ...module };
}
