// Runs the cases section by section, prints their results and updates results.md.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { systems } from './cases/index.mjs';
import { now } from './clock.mjs';
import { factsAbout } from './environment.mjs';
import { plans } from './plans.mjs';
import { asText, rowsTable, withSection } from './report.mjs';
import { stopAllWorkers } from './worker-pool.mjs';

const RESULTS = new URL('results.md', import.meta.url);
const sections = Object.keys(systems);
const caseNames = Object.values(systems).flatMap(({ cases }) => Object.keys(cases));

const USAGE = `npm run bench -- [--long | --smoke] [--only <name> [--update]] [--skip <name>] [--url redis://…]

  --long           runs more rounds, for figures that you quote
  --smoke          only checks that the cases run; never writes results.md
  --only <name>    runs only this section or case, and does not write results.md; can be repeated
  --update         with --only <section>: replaces that section of results.md
  --skip <section> leaves out this section, and keeps its results; can be repeated
  --url <address>  uses a running Redis, which must be otherwise idle

Sections: ${sections.join(', ')}
Cases: ${caseNames.join(', ')}
`;

const { values: options } = parseArgs({
  options: {
    long: { type: 'boolean' },
    smoke: { type: 'boolean' },
    only: { type: 'string', multiple: true, default: [] },
    skip: { type: 'string', multiple: true, default: [] },
    update: { type: 'boolean' },
    url: { type: 'string' },
    help: { type: 'boolean' },
  },
});
const { only, skip, update, smoke } = options;
const plan = smoke ? plans.smoke : options.long ? plans.long : plans.quick;
const writesResults = !smoke && (only.length === 0 || update);
const mistake =
  unexpected('--only', only, 'a section or a case', [...sections, ...caseNames]) ??
  unexpected('--skip', skip, 'a section', sections) ??
  (update && unexpected('--only', only, 'a section when --update is set', sections));

process.setMaxListeners(0); // each server and temporary file adds an exit listener
process.once('exit', stopAllWorkers);

if (options.help) console.log(USAGE);
else if (mistake) fail(`${mistake}\n\n${USAGE}`);
else for (const name of sections) if (!skip.includes(name)) await runSection(name);

function unexpected(option, values, expected, allowed) {
  const value = values.find((each) => !allowed.includes(each));
  return value === undefined ? undefined : `Expected ${option} to be ${expected}, got "${value}"`;
}

/** Runs the selected cases of a section. If a case throws, the section keeps its previous results. */
async function runSection(name) {
  const { title, open, cases } = systems[name];
  const selected = Object.keys(cases).filter((each) => only.length === 0 || only.includes(name) || only.includes(each));
  if (selected.length === 0) return;
  const started = now();
  const results = [];
  let bench;
  let facts;
  try {
    bench = await open({ url: options.url, plan });
    for (const each of selected) results.push(await runCase(each, () => cases[each](bench)));
    facts = [...factsAbout(plan), ...(await bench.facts())];
  } catch (error) {
    fail(`${title}: ${bench ? error.stack : error.message}`);
  }
  stopAllWorkers();
  await bench?.close();

  const rows = results.flatMap((result) => result.rows);
  const tables = results.flatMap((result) => result.tables ?? []);
  console.log(`\n${title}, ${secondsSince(started)}\n`);
  if (rows.length > 0) console.log(`${asText(rowsTable(rows))}\n`);
  for (const row of smoke ? [] : rows)
    if (row.hasRegressed) console.error(`Possible regression: "${row.title}" is ${row.result}, not ${row.guard}`);
  if (facts && writesResults) return writeSection(title, { facts, rows, tables });
  for (const table of tables) console.log(`${table.title}\n\n${asText(table)}\n`);
  for (const [label, value] of facts ?? []) console.log(`${label}: ${value}`);
}

async function runCase(name, run) {
  const started = now();
  console.error(`${name} …`);
  const result = await run();
  console.error(`${name}: ${secondsSince(started)}`);
  for (const problem of result.problems ?? []) fail(`${name}: ${problem}`);
  return result;
}

function writeSection(title, content) {
  const titles = Object.values(systems).map((system) => system.title);
  const report = existsSync(RESULTS) ? readFileSync(RESULTS, 'utf8') : '';
  writeFileSync(RESULTS, withSection(report, { titles, title, ...content }));
}

function secondsSince(started) {
  return `${Math.round((now() - started) / 1e3)} s`;
}

function fail(message) {
  console.error(message);
  process.exitCode = 1;
}
