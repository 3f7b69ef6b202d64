// `npm run bench` ends up here: runs the cases, each system's against one server, prints the table of their rows, writes
// results.md.
import { readFileSync, writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { systems } from './cases/index.mjs';
import { factsAbout } from './facts.mjs';
import { plans } from './plans.mjs';
import { asReport, asText, rowsTable, withSection } from './report.mjs';

const choices = Object.entries(systems).flatMap(([system, { cases }]) => [system, ...Object.keys(cases)]);
const updatable = Object.keys(systems).filter((name) => systems[name].section);

const USAGE = `npm run bench -- [--long] [--only <case> [--update]] [--url redis://…]

  --long          takes its time: for figures that are to be quoted
  --only <case>   or all of a system; nothing is written then: ${choices.join(', ')}
  --update        with --only ${updatable}: replaces that section of results.md
  --url <address> a Redis that runs already and does nothing else; default: one is started
`;

const { values: options } = parseArgs({
  options: {
    long: { type: 'boolean' },
    only: { type: 'string' },
    update: { type: 'boolean' },
    url: { type: 'string' },
    help: { type: 'boolean' },
  },
});

if (options.help) console.log(USAGE);
else if (options.only && !choices.includes(options.only)) fail(`Expected --only to be a case\n\n${USAGE}`);
else if (options.update && !updatable.includes(options.only)) fail(`Expected --update to have --only ${updatable}`);
else await run();

async function run() {
  const plan = options.long ? plans.long : plans.quick;
  const parts = [];
  let isComplete = !options.only || options.update;
  for (const [name, system] of Object.entries(systems)) {
    const names = Object.keys(system.cases).filter((each) => !options.only || [name, each].includes(options.only));
    if (names.length === 0) continue;
    const part = await runSystem(system, names, plan);
    if (part) parts.push(part);
    else isComplete = false;
  }
  const { rows, tables } = combined(parts, plan);
  if (!isComplete) for (const [name, value] of parts.flatMap(({ facts }) => facts)) console.log(`${name}: ${value}`);
  if (rows.length > 0) console.log(`\n${asText(rowsTable(rows))}\n`);
  if (isComplete) writeResults(parts, plan);
  else for (const table of tables) console.log(`${table.title}\n\n${asText(table)}\n`);
}

/** Runs the named cases of a system. Returns nothing if its server cannot be started. */
async function runSystem({ open, cases, section }, names, plan) {
  const bench = await open({ url: options.url, plan }).catch(({ message }) => fail(message));
  if (!bench) return undefined;
  const results = [];
  for (const name of names) {
    console.error(`${name} …`);
    const result = await cases[name](bench);
    results.push(result);
    for (const problem of result.problems ?? []) fail(`${name}: ${problem}`);
  }
  const facts = await bench.facts();
  await bench.close();
  return { section, facts, results };
}

function combined(parts, plan) {
  const results = parts.flatMap((part) => part.results);
  return {
    facts: [...factsAbout(plan), ...parts.flatMap(({ facts }) => facts)],
    rows: results.flatMap(({ rows }) => rows),
    tables: results.flatMap(({ tables = [] }) => tables),
  };
}

function writeResults(parts, plan) {
  const file = new URL('results.md', import.meta.url);
  const common = parts.filter(({ section }) => !section);
  let report = options.update ? readFileSync(file, 'utf8') : asReport(combined(common, plan));
  for (const part of parts) if (part.section) report = withSection(report, part.section, combined([part], plan));
  writeFileSync(file, report);
}

function fail(message) {
  console.error(message);
  process.exitCode = 1;
}
