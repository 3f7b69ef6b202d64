import { LockError, LockLostError, LockTimeoutError, LockUnavailableError } from '../core/errors';
import { withoutSecrets } from '../core/input/checks';
import { StoppedError } from './deadline';
import { GuardError } from './guard';
import type { RunState } from './run-state';
import { signals } from './signals';

/**
 * The CLI's own exit codes. 75 and 76 are EX_TEMPFAIL and EX_PROTOCOL from sysexits.h.
 * 126 and 127 follow the shell convention.
 */
export const ExitCode = { notRun: 75, lost: 76, usage: 2, notExecutable: 126, notFound: 127 } as const;

/** The command failed or was asked to terminate. A command that was asked to terminate may still exit with code 0. */
export class CommandError extends Error {
  constructor(readonly code: number) {
    super(`The command ended with the exit code ${code}`);
  }
}

/** Logs the error and returns its exit code. Rethrows errors that are unrelated to running the command. */
export function exitCodeOf(state: RunState, error: unknown): number {
  if (error instanceof CommandError) return error.code;
  if (signals.code !== undefined && !state.hasStarted) return signals.code;
  if (error instanceof LockTimeoutError) return reportBusy(state, error);

  if (error instanceof StoppedError) {
    state.log('lost', `stopped the command. ${error.message}`, { reason: error.reason });
    return ExitCode.lost;
  }
  if (state.hasSucceeded && (error instanceof LockLostError || error instanceof LockUnavailableError)) {
    warnAfterSuccess(state, error);
    return 0;
  }
  if (error instanceof GuardError) {
    state.log('error', error.message, { message: error.message });
    return ExitCode.notRun;
  }

  const { code } = error as NodeJS.ErrnoException;
  const isSpawnError = state.hasStarted && code !== undefined && !(error instanceof LockError);
  if (!isSpawnError) throw error;
  return reportSpawnError(state, code);
}

/** Logs who holds the lock, and returns the exit code. */
function reportBusy(state: RunState, { holder }: LockTimeoutError): number {
  const text = `not run: ${holder ?? 'another process'} holds the lock ${state.quotedKey}`;
  if (state.args.skip) {
    state.info('busy', text, { holder });
    return 0;
  }

  state.log('busy', text, { holder });
  return ExitCode.notRun;
}

/** Logs a lock error that occurred although the command has succeeded. */
function warnAfterSuccess(state: RunState, error: LockLostError | LockUnavailableError): void {
  const isKnown = error instanceof LockUnavailableError; // its message already says that the work was done
  const caveat = state.args.once === undefined ? '' : ', but may be repeated';
  const message = isKnown ? error.message : `The work was done${caveat}. ${error.message}`;
  state.log('warning', message, { message });
}

/** Logs why the command could not be started, and returns the exit code. */
function reportSpawnError(state: RunState, code: string): number {
  const program = withoutSecrets(state.args.command.words[0]!); // may be a whole command line, or `URL=…`
  const shown = JSON.stringify(program);
  const reasons: Readonly<Record<string, string>> = {
    ENOENT:
      '. There is no such program. To run a shell command line, quote it and pass it with -c, ' +
      `as in -c '${program} …'`,
    EACCES: '. The file is not a program, or is not executable',
  };
  const advice = reasons[code] ?? '';

  state.log('error', `cannot run ${shown} (${code})${advice}`, { code });
  return code === 'ENOENT' ? ExitCode.notFound : ExitCode.notExecutable;
}
