// Run by guard.test.ts: starts a command and a guard process that periodically reports on the command. Sends both pids to the test.
import { spawn } from 'node:child_process';
import { Guard } from '../../lib/cli/guard';
import { processTree } from '../support/servers/process-tree';

const guard = new Guard('');
const pid = processTree(process.pid)[1]!;
const command = spawn('sleep', ['300'], { detached: true, stdio: 'ignore' });
guard.send({ kind: 'root', pid: command.pid! });
void guard.allEnded(() => process.send!({ guard: pid, command: command.pid }));
