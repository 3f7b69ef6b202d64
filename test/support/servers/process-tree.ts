import { readdirSync, readFileSync } from 'node:fs';

/**
 * Returns `pid` followed by the pids of all its descendants, so that each can be signalled. A signal to the process group would miss
 * PostgreSQL's connection processes, because each of them starts its own session and process group.
 */
export function processTree(pid: number): number[] {
  return [pid, ...children(pid).flatMap(processTree)];
}

/** How long to wait for SIGSTOP to take effect, in ms. A process that waits for the disk takes longest. */
const FREEZE_TIMEOUT = 1_000;

/** Suspends a process tree and returns its pids. Parents are suspended first, so that they cannot fork new children. */
export function freeze(pid: number): number[] {
  send('SIGSTOP', [pid]);
  // Wait until the process has stopped before listing its children, because its threads keep running for a moment after SIGSTOP.
  const deadline = performance.now() + FREEZE_TIMEOUT;
  while (!hasStopped(pid) && performance.now() < deadline);
  return [pid, ...children(pid).flatMap(freeze)];
}

export function send(signal: NodeJS.Signals, pids: readonly number[]): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}

/** Returns whether the process has exited. A zombie counts as exited. */
export function isGone(pid: number): boolean {
  return /^State:\s+[ZX]/m.test(read(`/proc/${pid}/status`) ?? 'State: X');
}

export function hasStopped(pid: number): boolean {
  return tasks(pid).every((task) => /^State:\s+[TtZX]/m.test(read(`/proc/${pid}/task/${task}/status`) ?? 'State: X'));
}

function children(pid: number): number[] {
  const lists = tasks(pid).map((task) => read(`/proc/${pid}/task/${task}/children`) ?? '');
  return lists.flatMap((list) => list.split(' ').filter(Boolean).map(Number));
}

function tasks(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`);
  } catch {
    return [];
  }
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}
