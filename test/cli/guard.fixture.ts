// Run by guard.test.ts: the guard process dies after it has sent its ready message, but before this process has received it.
import { readFileSync } from 'node:fs';
import { Guard } from '../../lib/cli/guard';
import { processTree, isGone } from '../support/servers/process-tree';

/** Blocks the event loop until the condition is met. */
function blockUntil(isMet: () => boolean): void {
  do Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  while (!isMet());
}

async function main(how: string): Promise<void> {
  const guard = new Guard('');
  const pid = processTree(process.pid)[1]!;
  blockUntil(() => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'lock-guard\n');
  // Blocks for another 300 ms, so that the guard can send its ready message, which follows the change of its process name.
  blockUntil(() => true);
  const ending = how === 'is ended' ? guard.end() : void process.kill(pid, 'SIGKILL');
  blockUntil(() => isGone(pid));
  if (ending) return ending;
  await guard.allEnded(() => undefined); // resolves when a new guard process has replaced the killed one and reported
  const [, next] = processTree(process.pid);
  if (next === undefined || next === pid) throw new Error('Expected the report of another guard, got none');
  await guard.end();
}

process.disconnect!();
void main(process.argv[2]!);
