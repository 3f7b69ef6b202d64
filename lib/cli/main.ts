#!/usr/bin/env node
import { signals } from './signals'; // imported first, to catch signals that arrive during startup
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { LockError, LockUnavailableError } from '../core/errors';
import { visible } from '../core/runtime/visible';
import { LockService } from '../core/lock-service';
import { type CliOptions, readArguments } from './arguments';
import { ExitCode } from './exit-codes';
import { countingFromFirstAttempt } from './first-attempt';
import { forget, free, list } from './operator';
import { printError, print, replaceStreams, createLog } from './output';
import { run } from './run';
import { USAGE } from './usage';

async function main(args: readonly string[]): Promise<number> {
  replaceStreams();

  let options: ReturnType<typeof readArguments>;
  try {
    options = readArguments(args, process.env);
  } catch (error) {
    printError(`nestlock: ${visible((error as Error).message)}\nRun "nestlock --help" for all options.`);
    return ExitCode.usage;
  }

  if (options === 'help') return print(USAGE);
  if (options === 'version') return print(versionOf(join(__dirname, '../../package.json')));
  return execute(options);
}

async function execute(options: CliOptions): Promise<number> {
  if (options.name !== 'run') signals.restoreDefaults();
  const { prefix, name } = options;
  const backend = countingFromFirstAttempt(options.backend);
  const log = createLog(options);

  try {
    const warn = (message: string): void => log('warning', message, { message });
    onWarnings(warn, options.json);
    const locks = new LockService({ backend, warn, ...(prefix !== undefined && { prefix }) });

    try {
      const subcommand = { run, list, free, forget }[name];
      return await subcommand(locks, options, log);
    } finally {
      await locks.close();
    }
  } catch (error) {
    if (!(error instanceof LockError)) throw error;
    const { message } = error;
    log('error', message, { code: error.code, message });
    return error instanceof LockUnavailableError ? ExitCode.notRun : ExitCode.usage;
  }
}

function versionOf(path: string): string {
  return (JSON.parse(readFileSync(path, 'utf8')) as { version: string }).version;
}

/** Sends nestlock's process warnings to the CLI's log. With `--json`, sends all other process warnings there too. */
function onWarnings(warn: (message: string) => void, json: boolean): void {
  const nodeListeners = process.listeners('warning');
  process.removeAllListeners('warning');
  process.on('warning', (warning) => {
    const belongsInLog = warning.name === 'NestlockWarning' || (json && nodeListeners.length > 0);
    if (belongsInLog) {
      warn(warning.message);
    } else {
      for (const listener of nodeListeners) listener(warning);
    }
  });
}

/**
 * Maps a failed write to an exit code. EPIPE counts as success, because a reader such as `head` may close
 * the pipe early.
 */
function exitCodeOfWriteError(error: NodeJS.ErrnoException): number {
  if (error.syscall !== 'write') throw error;
  if (error.code === 'EPIPE') return 0;
  printError(`nestlock: cannot write its output: ${error.message}`);
  return 1;
}

void main(process.argv.slice(2))
  .catch(exitCodeOfWriteError)
  .then((code) => {
    process.exitCode = code;
    signals.finish(code);
  });
