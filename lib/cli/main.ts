#!/usr/bin/env node
import { signals } from './signals'; // first, since a signal may come early
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { LockError, LockUnavailableError } from '../core/errors';
import { visible } from '../core/input/visible';
import { LockService } from '../core/lock-service';
import { type Order, readArguments } from './arguments';
import { forget, free, list } from './operator';
import { complain, print, replaceStreams, sayFor } from './output';
import { Code, run } from './run';
import { USAGE } from './usage';

async function main(args: readonly string[]): Promise<number> {
  replaceStreams();
  let order: ReturnType<typeof readArguments>;
  try {
    order = readArguments(args, process.env);
  } catch (error) {
    complain(`nestlock: ${visible((error as Error).message)}\nRun "nestlock --help" for all options.`);
    return Code.misused;
  }
  if (order === 'help') return print(USAGE);
  if (order === 'version') return print(versionOf(join(__dirname, '../../package.json')));
  return obey(order);
}

async function obey(order: Order): Promise<number> {
  if (order.name !== 'run') signals.ignore();
  const { backend, prefix, name } = order;
  const say = sayFor(order);
  try {
    const warn = (message: string): void => say('warning', message, { message });
    onWarnings(warn, order.json);
    const locks = new LockService({ backend, warn, ...(prefix !== undefined && { prefix }) });
    try {
      return await { run, list, free, forget }[name](locks, order, say);
    } finally {
      await locks.close();
    }
  } catch (error) {
    if (!(error instanceof LockError)) throw error;
    const { message } = error;
    say('error', message, { code: error.code, message });
    return error instanceof LockUnavailableError ? Code.notRun : Code.misused;
  }
}

function versionOf(path: string): string {
  return (JSON.parse(readFileSync(path, 'utf8')) as { version: string }).version;
}

/** Logs nestlock's warnings, and with `--json` all warnings, like the CLI's other messages. */
function onWarnings(warn: (message: string) => void, json: boolean): void {
  const others = process.listeners('warning');
  process.removeAllListeners('warning');
  process.on('warning', (warning) => {
    if (warning.name === 'ExperimentalWarning' && warning.message.includes('SQLite')) return; // cron would mail every run
    if (warning.name === 'NestlockWarning' || (json && others.length > 0)) warn(warning.message);
    else for (const listener of others) listener(warning);
  });
}

/** Whoever reads the output may have read enough, as `head` does. */
function explain(error: NodeJS.ErrnoException): number {
  if (error.syscall !== 'write') throw error;
  if (error.code === 'EPIPE') return 0;
  complain(`nestlock: cannot write its output: ${error.message}`);
  return 1;
}

void main(process.argv.slice(2))
  .catch(explain)
  .then((code) => {
    process.exitCode = code;
    signals.finish(code);
  });
