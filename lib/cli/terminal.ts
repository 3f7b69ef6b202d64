import { closeSync, openSync } from 'node:fs';
import { isatty } from 'node:tty';
import { processOf } from './process-tree';

/** Checks for a controlling terminal, which Ctrl+C and password prompts need. Works even if stdin is a pipe. */
export function hasTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}

/**
 * Closes the terminal's file descriptors, so that Node does not restore the initial terminal modes on exit. A killed
 * command cannot restore the modes itself, so in that case the descriptors stay open, provided that the CLI is still in
 * the foreground.
 */
export function leaveTerminal(wasKilled: boolean): void {
  const [own] = process.platform === 'linux' ? processOf(process.pid) : [];
  if (wasKilled && own?.group === own?.foreground) return;

  for (const fd of [0, 1, 2]) {
    if (isatty(fd)) closeSync(fd);
  }
}
