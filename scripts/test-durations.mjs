// Shows where the time of a test run goes.
import { mkdirSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join, relative } from 'node:path';
import { generated, root } from './run.mjs';

const SLOWEST_FILES = 20;
const DURATIONS_FILE = join(generated, 'test-durations.json');

/** Returns a function that gives the time since this call, and the CPU time that the machine has used meanwhile, both in ms. */
export function startMeasuring() {
  const start = performance.now();
  const cpuAtStart = cpuTime();
  return () => ({ duration: performance.now() - start, cpu: cpuTime() - cpuAtStart });
}

/** Returns the CPU time of all processes since the machine started, in ms. A process's own counters would miss the servers. */
function cpuTime() {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
}

/** Saves the duration of each of Jest's test files. Prints the slowest files, and the measurements of the phases. */
export function reportDurations(phases, files) {
  const durations = files.map(({ name, startTime, endTime }) => [relative(root, name), endTime - startTime]);
  durations.sort(([, a], [, b]) => b - a);

  mkdirSync(generated, { recursive: true });
  writeFileSync(DURATIONS_FILE, `${JSON.stringify(Object.fromEntries(durations), undefined, 2)}\n`);

  console.log(`\nThe ${SLOWEST_FILES} slowest test files (${relative(root, DURATIONS_FILE)} lists all):`);
  for (const [name, duration] of durations.slice(0, SLOWEST_FILES)) {
    console.log(`${seconds(duration).padStart(8)}  ${name}`);
  }

  console.log('\nThe phases:');
  for (const { name, duration, cpu } of phases) {
    console.log(`${seconds(duration).padStart(8)}  ${name}, with ${seconds(cpu)} of CPU time on this machine`);
  }
}

const seconds = (ms) => `${Math.round(ms / 1_000)} s`;
