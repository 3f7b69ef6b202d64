// Runs the named checks (`questions`) of every file in programs/ with one version of nestlock. programs.test.ts starts this file in a
// child process.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Questions } from './program';

/** The outcomes of the checks of one program, by name. */
export type Answers = Readonly<Record<string, Answer>>;

/** The outcome of one compatibility check: its result as JSON, or its error. */
export type Answer = { readonly value: string } | { readonly error: string };

const QUESTION_TIMEOUT_MS = 100_000;

async function failAfterTimeout(): Promise<never> {
  await sleep(QUESTION_TIMEOUT_MS, undefined, { ref: false });
  throw new Error(`The check did not end within ${QUESTION_TIMEOUT_MS} ms`);
}

async function answer(question: () => unknown): Promise<Answer> {
  try {
    const value = await Promise.race([question(), failAfterTimeout()]);
    return { value: JSON.stringify(value, (_, part: unknown) => (typeof part === 'bigint' ? `${part}n` : part)) ?? '' };
  } catch (error) {
    return { error: String(error) };
  }
}

async function run(file: string): Promise<Answers> {
  const { questions } = (await import(file)) as { questions: Questions };
  const given = Object.entries(questions).map(async ([name, ask]) => [name, await answer(ask)] as const);
  return Object.fromEntries(await Promise.all(given));
}

async function main(): Promise<void> {
  const folder = join(__dirname, 'programs');
  const all = readdirSync(folder).map(async (name) => [name, await run(join(folder, name))] as const);
  process.send!(Object.fromEntries(await Promise.all(all)));
}

void main();
