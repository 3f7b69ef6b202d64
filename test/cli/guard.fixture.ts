// Run by guard.test.ts: its guard dies after it has said that it listens, but before this process has heard that.
import { readFileSync } from 'node:fs';
import { Guard } from '../../lib/cli/guard';
import { processTree, isGone } from '../support/servers/process-tree';

/** Without a turn of the event loop. */
function blockUntil(isMet: () => boolean): void {
  do Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  while (!isMet());
}

async function main(how: string): Promise<void> {
  const guard = new Guard('');
  const pid = processTree(process.pid)[1]!;
  blockUntil(() => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'lock-guard\n');
  blockUntil(() => true); // it speaks right after it has got its name
  const ending = how === 'is ended' ? guard.end() : void process.kill(pid, 'SIGKILL');
  blockUntil(() => isGone(pid));
  if (ending) return ending;
  await guard.allEnded(() => undefined); // only another guard can say that
  const [, next] = processTree(process.pid);
  if (next === undefined || next === pid) throw new Error('Expected the report of another guard, got none');
  await guard.end();
}

process.disconnect();
void main(process.argv[2]!);
