// The guard: a watchdog process that runs alongside the CLI. It forwards signals to the command's process tree, and
// kills the tree when the lock expires, even if the CLI is suspended or was killed.
import { setTimeout as sleep } from 'node:timers/promises';
import { Alarm } from '../core/runtime/alarm';
import { machineNow, systemClock } from '../core/runtime/clock';
import { checkProcessList, ProcessTree } from './process-tree';
import { DUPLICATE_WINDOW, GRACE_PERIOD, type Instruction, type Report } from './guard';
import { printError } from './output';
import { signals } from './signals';

const [, , run = '', killedMessage = ''] = process.argv;
const tree = new ProcessTree(run, process.ppid);
let until = Infinity;
const alarm = new Alarm(systemClock);

function killAt(time: number): void {
  until = time;
  alarm.set(time - machineNow(), kill);
}

function kill(): void {
  tree.signal('SIGKILL');
  // Repeat, in case a process spawned a child just before it was killed.
  if (tree.find().length > 0) alarm.set(100, kill);
}

/** How long the CLI may take to start a child process before the watchdog resumes that child, in ms. */
const SPAWN_TIME = 200;
const spawnAlarm = new Alarm(systemClock);

function resumeSpawn(): void {
  tree.resumeNewChildren();
  spawnAlarm.set(SPAWN_TIME, resumeSpawn);
}

/**
 * The time at which this watchdog last forwarded or received each signal. The watchdog has its own process group, so a
 * signal that reaches it directly was sent to all processes, including the command, and needs no forwarding.
 */
const lastSignalAt = new Map<string, number>();

/**
 * Whether a SIGTSTP is pending. It is forwarded after a delay, so that processes that handle it can finish
 * their work first.
 */
let isStopping = false;

async function forwardSignal(name: NodeJS.Signals, hasGroupHeard: boolean): Promise<void> {
  const isStop = name === 'SIGTSTP';
  if (isStop || name === 'SIGCONT') isStopping = isStop;
  await sleep(isStop ? 100 : 10);
  if (isStop && !isStopping) return; // SIGCONT arrived during the delay

  const now = machineNow();
  const sinceLast = now - (lastSignalAt.get(name) ?? -Infinity);
  const isDuplicate = name !== 'SIGCONT' && sinceLast < DUPLICATE_WINDOW;
  if (isDuplicate) return;

  lastSignalAt.set(name, now);
  // Stop with SIGSTOP, because detached processes ignore SIGTSTP.
  tree.signal(isStop ? 'SIGSTOP' : name, hasGroupHeard ? process.ppid : undefined);
}

/**
 * Sends a report to the CLI. Ignores errors: if the CLI has just died, this watchdog process must survive to
 * terminate the command.
 */
function sendReport(report: Report): void {
  if (process.connected) process.send!(report, () => undefined);
}

const labelOf = ({ name, pid }: { name: string; pid: number }): string => `${name} (${pid})`;

async function reportUntilExited(): Promise<void> {
  for (let ms = 10; ; ms = Math.min(2 * ms, 200)) {
    const left = tree.findCached().map(labelOf);
    if (left.length === 0 || ms > 100) sendReport({ kind: 'remaining', processes: left });
    if (left.length === 0) return;
    await sleep(ms);
  }
}

function apply(instruction: Instruction): void {
  switch (instruction.kind) {
    case 'spawning':
      if (instruction.isSpawning) spawnAlarm.set(SPAWN_TIME, resumeSpawn);
      else spawnAlarm.stop();
      break;
    case 'root':
      tree.setRoot(instruction.pid);
      break;
    case 'deadline':
      killAt(instruction.until);
      break;
    case 'signal': {
      const recipients = tree.signal(instruction.signal);
      sendReport({ kind: 'signalled', processes: recipients.map(labelOf) });
      break;
    }
    case 'forward':
      void forwardSignal(instruction.signal, instruction.hasGroupHeard);
      break;
    case 'report':
      void reportUntilExited();
      break;
  }
}

/** Applies the instructions in a fixed order, so that the root and the deadline are known before a signal is sent. */
function onMessage(instructions: readonly Instruction[]): void {
  const byKind = Map.groupBy(instructions, ({ kind }) => kind);
  const applyInOrder = (...kinds: Instruction['kind'][]): void => {
    for (const kind of kinds) byKind.get(kind)?.forEach(apply);
  };

  applyInOrder('spawning', 'root', 'deadline');
  const hasStartedLate = byKind.has('root') && machineNow() >= until;
  if (hasStartedLate) kill();

  applyInOrder('signal', 'forward', 'report');
  if (byKind.has('deadline')) tree.find(); // record descendants now, so that they are still known if they are orphaned
}

/** Terminates the process tree after the CLI was killed, and then exits. */
async function onCliKilled(): Promise<void> {
  spawnAlarm.stop();
  const wasRunning = tree.find().length > 0;
  tree.signal('SIGTERM');
  killAt(Math.min(until, machineNow() + GRACE_PERIOD));
  await reportUntilExited();

  if (wasRunning) printError(killedMessage); // logged last, because writing to a terminal can block
  process.kill(process.pid, 'SIGKILL'); // on a normal exit, Node would reset the terminal modes
}

process.title = 'lock-guard'; // so that `pkill -f nestlock` does not also kill this watchdog process
signals.onSignal = (name) => {
  lastSignalAt.set(name, machineNow());
};
process.on('message', onMessage);
process.on('disconnect', () => void onCliKilled());

try {
  checkProcessList();
  tree.noteEarlierChildren();
  sendReport({ kind: 'ready', now: machineNow() });
} catch (error) {
  sendReport({ kind: 'failed', reason: (error as Error).message });
}
