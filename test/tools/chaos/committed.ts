import type { Section } from './history';
import type { LoggedWrite, SharedTable } from './deployment';

/**
 * Returns the violations among the committed writes. Each write must have read the value of the previous write. It must also match the
 * result that its caller got: committed after a success, and absent after a failure.
 */
export function wrongWrites(
  values: Awaited<ReturnType<SharedTable['values']>>,
  log: readonly LoggedWrite[],
  sections: readonly Section[],
): string[] {
  const wrong: string[] = [];
  const logged = new Set(log.map(({ section }) => section));
  for (const { asked, answered } of sections) {
    if (answered?.outcome === 'done' && !logged.has(asked.id)) wrong.push(`${asked.id} is done, and was not committed`);
    if (answered?.outcome === 'failed' && logged.has(asked.id)) wrong.push(`${asked.id} failed, and was committed`);
  }
  if (logged.size < log.length) wrong.push(`${log.length - logged.size} sections were committed more than once`);
  for (const [id, value] of values) {
    const read = log.filter((each) => each.id === id).map((each) => each.value);
    const lost = read.length - new Set(read).size;
    if (lost > 0) wrong.push(`${id}: ${lost} updates were lost: others have read the same value and written over them`);
    if (lost === 0 && value !== read.length) wrong.push(`${id} is ${value} after ${read.length} writes`);
  }
  return wrong;
}
