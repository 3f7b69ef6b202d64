import { once } from 'node:events';
import { setImmediate as endOfIteration } from 'node:timers/promises';
import { convertProcessSignalToExitCode } from 'node:util';
import { spawn } from 'cross-spawn';
import type { Lock } from '../core/lock';
import { machineNow } from '../core/runtime/clock';
import { Deadline } from './deadline';
import { RUNS } from './process-tree';
import { stdioFor } from './files';
import { Canary } from './canary';
import { DUPLICATE_WINDOW, type Guard } from './guard';
import type { Log } from './output';
import { IS_WINDOWS, signals } from './signals';
import { hasTerminal, leaveTerminal } from './terminal';

/** The user's command, which the CLI runs under the lock. */
export interface Command {
  readonly words: readonly string[];
  /** Whether `words` is a single script to run in a shell (`-c`). */
  readonly isScript: boolean;
}

/**
 * Runs a command under its lock. Resolves with its shell-style exit code when it exits.
 * If the command has crashed or was asked to terminate, also waits until all its descendants have exited.
 *
 * @param guard - the watchdog process that terminates the command. Await `guard.ready()` first
 * @param onRemaining - called periodically while descendants are still running
 * @throws StoppedError if the lock ends first, or Node's spawn error if the command cannot be run
 */
export async function runCommand(
  { words: [file, ...args], isScript }: Command,
  lock: Lock,
  guard: Guard,
  onRemaining: (left: readonly string[]) => void,
  log: Log,
): Promise<number> {
  // In a terminal, the command stays in the foreground, so that it can prompt for a password and receives Ctrl+C
  // directly. Otherwise it gets its own session, so that a signal reaches all its descendants at once.
  const detached = !IS_WINDOWS && !hasTerminal();

  using cleanup = new DisposableStack();
  const deadline = new Deadline(lock, guard);
  cleanup.defer(() => deadline.close());

  const terminate = (signal: NodeJS.Signals, reason: string): void =>
    deadline.terminateRemaining((processes) => {
      const text = `${reason} ${signal}, so these child processes are terminated: ${processes.join(', ')}`;
      if (processes.length > 0) log('terminated', text, { signal, processes });
    });

  const runs = [process.env[RUNS], guard.run].filter(Boolean).join();
  const env = { ...process.env, [RUNS]: runs, NESTLOCK_FENCING_TOKEN: String(lock.fencingToken) };
  const stdio = stdioFor(['inherit', 'inherit', 'inherit']);
  const child = spawn(file!, args, { stdio, detached, shell: isScript, env });
  if (child.pid !== undefined) guard.send({ kind: 'root', pid: child.pid });

  const canary = detached || IS_WINDOWS ? undefined : new Canary(guard);
  cleanup.defer(() => canary?.end());

  let interruptedAt = Infinity;
  signals.onSignal = (name) => {
    void forwardSignal(name, guard, canary);
    if (name !== 'SIGINT') return;

    // A script's background commands ignore SIGINT. While the command itself runs, it decides what Ctrl+C means.
    interruptedAt = Math.min(interruptedAt, machineNow());
    const hasExited = (child.exitCode ?? child.signalCode) !== null;
    if (hasExited && machineNow() > interruptedAt + DUPLICATE_WINDOW) terminate(name, 'received another');
  };
  cleanup.defer(() => {
    signals.onSignal = undefined;
  });

  const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
  const mayHaveBeenKilled = signal === 'SIGKILL' || (IS_WINDOWS && code === 1);
  if (mayHaveBeenKilled) deadline.onKill();
  process.on('beforeExit', () => leaveTerminal(signal === 'SIGKILL'));

  // Read before the next await, because a lock that is lost after the exit has not stopped the command.
  const hasEndedByItself = signal === null && !deadline.stopped;
  await collectLateSignals(canary);
  if (hasEndedByItself && !signals.mayHaveEnded) return code!;

  if (signal !== null && !signals.received.has(signal)) terminate(signal, 'the command died of');
  await guard.allEnded(onRemaining);
  if (deadline.stopped) throw deadline.stopped;
  return code ?? convertProcessSignalToExitCode(signal!);
}

/**
 * If a signal reaches the CLI and the command together, Node.js can report the command's exit before the signal. The
 * signal usually follows in the same iteration of the event loop. In a terminal, the canary also detects a signal that
 * follows later.
 */
async function collectLateSignals(canary?: Canary): Promise<void> {
  await endOfIteration();
  const name = await canary?.fatalSignal();
  if (name) signals.record(name);
}

/**
 * Whether to assume that a signal was sent to the CLI's whole process group. `Canary` detects that by the death of an
 * idle process in the group, but the signals below terminate no process. With `false`, the CLI always forwards the
 * signal, so the command may receive it twice. SIGTSTP is always forwarded, because the command must not keep running
 * while the CLI is suspended.
 */
const ASSUME_GROUP_RECEIVED: { readonly [name in NodeJS.Signals]?: boolean } = {
  SIGTSTP: false,
  SIGCONT: false,
  SIGWINCH: true,
};

async function forwardSignal(name: NodeJS.Signals, guard: Guard, canary?: Canary): Promise<void> {
  const hasGroupHeard = ASSUME_GROUP_RECEIVED[name] ?? (await canary?.hasDiedOf(name)) ?? false;
  guard.send({ kind: 'forward', signal: name, hasGroupHeard });
}
