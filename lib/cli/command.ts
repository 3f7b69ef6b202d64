import { once } from 'node:events';
import { spawn } from 'cross-spawn';
import type { Lock } from '../core/lock';
import { Deadline } from './deadline';
import { RUNS } from './family';
import { filesFor } from './files';
import { Canary } from './canary';
import type { Guard } from './guard';
import { codeOf, IS_WINDOWS, signals } from './signals';
import { hasTerminal, leaveTerminal } from './terminal';

/** What to run. */
export interface Command {
  readonly words: readonly string[];
  /** Whether there is one word, for a shell. */
  readonly isScript: boolean;
}

/**
 * Runs a command under its lock. Resolves with its exit code, as shells have it, when it has ended. If it was told to end, that is when all
 * that it has started has ended as well.
 *
 * @param guard - listens already
 * @param onLeft - called now and then while others are left
 * @throws StoppedError if the lock ends first; the error of Node if the command cannot be run
 */
export async function runCommand(
  { words: [file, ...args], isScript }: Command,
  { lock, ttl }: { readonly lock: Lock; readonly ttl: number },
  guard: Guard,
  onLeft: (left: readonly string[]) => void,
): Promise<number> {
  // In a terminal, the command stays in the foreground, so that it can ask for a password and hears Ctrl+C itself. Elsewhere it gets a
  // session of its own, so that signals reach at once all that it has started.
  const detached = !IS_WINDOWS && !hasTerminal();
  const deadline = new Deadline(lock, guard, ttl);
  let canary: Canary | undefined;
  try {
    const runs = [process.env[RUNS], guard.run].filter(Boolean).join();
    const env = { ...process.env, [RUNS]: runs, NESTLOCK_FENCING_TOKEN: String(lock.fencingToken) };
    const stdio = filesFor(['inherit', 'inherit', 'inherit']);
    const child = spawn(file!, args, { stdio, detached, shell: isScript, env });
    guard.send({ first: child.pid });
    canary = detached || IS_WINDOWS ? undefined : new Canary();
    signals.onSignal = (name) => void pass(name, guard, canary);
    const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
    if (signal === 'SIGKILL' || (IS_WINDOWS && code === 1)) deadline.onKill();
    process.on('beforeExit', () => leaveTerminal(signal === 'SIGKILL'));
    if (deadline.stopped || signals.mayHaveEnded || signal !== null) await guard.allEnded(onLeft);
    if (deadline.stopped) throw deadline.stopped;
    return code ?? codeOf(signal!);
  } finally {
    deadline.close();
    signals.onSignal = undefined;
    canary?.end();
  }
}

/** Signals that do not end a canary, and whether our group counts as told. Two may come twice: this process is about to stop. */
const SURVIVED: { readonly [name in NodeJS.Signals]?: boolean } = { SIGTSTP: false, SIGCONT: false, SIGWINCH: true };

async function pass(name: NodeJS.Signals, guard: Guard, canary?: Canary): Promise<void> {
  guard.send({ pass: name, hasGroupHeard: SURVIVED[name] ?? (await canary?.hasDiedOf(name)) ?? false });
}
