// Run by guard.test.ts: the lock expires before the guard process has learnt the pid of the command. Prints how the command has ended.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Guard } from '../../lib/cli/guard';
import { RUNS } from '../../lib/cli/process-tree';
import { machineNow } from '../../lib/core/runtime/clock';

const guard = new Guard('');

/** Resolves when the guard has handled all earlier instructions, and has scanned the processes. */
const scanned = (): Promise<void> => guard.allEnded(() => undefined);

/** The guard sees the command before its exec, when it still has this process's environment. */
async function expireAfterExec() {
  const script = `read go; export ${RUNS}=${guard.run}; exec sh -c 'echo started; exec sleep 60'`;
  const command = spawn('sh', ['-c', script]);
  await scanned();

  command.stdin.end('\n');
  await once(command.stdout, 'data');
  guard.send({ kind: 'deadline', until: machineNow() });
  return command;
}

async function expireBeforeSpawn() {
  guard.send({ kind: 'deadline', until: machineNow() });
  await scanned();
  await sleep(100); // lets the guard's timer for the expiry fire

  const command = spawn('sleep', ['60']);
  guard.send({ kind: 'root', pid: command.pid! });
  return command;
}

async function main(when: string): Promise<void> {
  const command = await (when === 'before its spawn' ? expireBeforeSpawn() : expireAfterExec());
  const [, signal] = await once(command, 'exit');
  process.stderr.write(String(signal));
  await guard.end();
}

process.disconnect!();
void main(process.argv[2]!);
