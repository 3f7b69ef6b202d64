import type { Answer, Answers } from './answers.fixture';

/**
 * Compares the results of one program with a release and with the present version, and describes each problem. A check that throws
 * is a problem with either version, because nothing could be compared.
 *
 * @param known - the checks that are known to throw or to differ with this release. Each must still do so, and must not throw now.
 */
export function compareAnswers(released: Answers, present: Answers, known: readonly string[]): string[] {
  const questions = new Set([...Object.keys(released), ...known]);
  const problems: string[] = [];
  for (const question of questions) {
    const was = released[question];
    const is = present[question];
    const isAnswered = valueOf(is) !== undefined;
    const isSame = valueOf(was) === valueOf(is);
    const results = `was ${describe(was)}, is ${describe(is)}`;

    if (!known.includes(question)) {
      if (!isAnswered || !isSame) problems.push(`${question}: ${results}`);
    } else if (!was || !isAnswered || isSame) {
      problems.push(`${question}: is listed as a known difference, but ${results}`);
    }
  }
  return problems;
}

function valueOf(answer: Answer | undefined): string | undefined {
  return answer && 'value' in answer ? answer.value : undefined;
}

function describe(answer: Answer | undefined): string {
  if (!answer) return 'missing';
  return 'value' in answer ? answer.value : `an error (${answer.error})`;
}
