// Loads the code of "From a database" in dynamic-jobs.md, with the changes that the page describes.
import * as nestlock from '../../../lib';
import { type Block, blockWith, readPage } from '../pages';
import { run } from '../run';

const PAGE = 'docs/guide/dynamic-jobs.md';
const RUN_IF_DUE = /^ {2}private async runIfDue.*?^ {2}\}$/ms;

export type DatabaseType = 'postgres' | 'mysql';

export interface Variant {
  /** Whether to follow "Repeat a run until it succeeds". */
  readonly repeats?: boolean;
  /** The current time for the page's code, as an ISO string. Default: the real time. */
  readonly now?: string;
}

const file = (name: string): Block => blockWith(PAGE, `// src/${name}.ts`);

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

function loadEntity(type: DatabaseType, { now }: Variant) {
  const replace: Record<string, string> = {};
  if (type === 'mysql') replace["@Column('timestamptz')"] = mysqlAdvice(/`(@Column.+?)`/);
  if (now) replace['tz: timeZone'] = `tz: timeZone, currentDate: '${now}'`;
  return run(file('schedule'), { replace });
}

function dispatcherBlock({ repeats, now }: Variant): Block {
  const block = file('schedule.dispatcher');
  let { text } = block;

  if (repeats) {
    const [method] = RUN_IF_DUE.exec(blockWith(PAGE, 'Copy only this method').text)!;
    text = text.replace(RUN_IF_DUE, method);
  }
  if (now) text = text.replaceAll('new Date()', `new Date('${now}')`);
  return { ...block, text };
}

/** Loads the page's three files, with a dispatcher that fires every second. */
export async function loadPage(type: DatabaseType, variant: Variant = {}) {
  const entity = await loadEntity(type, variant);
  const service = await run(file('schedule.service'), { modules: { './schedule.js': entity } });
  const modules = { nestlock, './schedule.js': entity, './schedule.service.js': service };
  const dispatcher = await run(dispatcherBlock(variant), { modules, replace: { '*/10 *': '* *' } });
  return { ...entity, ...service, ...dispatcher };
}
