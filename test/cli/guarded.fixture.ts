// Run by guard.test.ts: has its guard report on a command again and again, and says the pids of both.
import { spawn } from 'node:child_process';
import { Guard } from '../../lib/cli/guard';
import { processTree } from '../support/servers/process-tree';

const guard = new Guard('');
const pid = processTree(process.pid)[1]!;
const command = spawn('sleep', ['300'], { detached: true, stdio: 'ignore' });
guard.send({ first: command.pid });
void guard.allEnded(() => process.send!({ guard: pid, command: command.pid }));
