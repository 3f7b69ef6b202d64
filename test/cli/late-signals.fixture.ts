// For NODE_OPTIONS: reports SIGINT and SIGTERM to the CLI only after its shell command has exited, an order that Node.js allows.
// The signal follows LATE_MS ms after the exit, or in the same turn of the event loop if LATE_MS is not set.
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import type { EventEmitter } from 'node:events';
import { setImmediate as endOfTurn, setTimeout as sleep } from 'node:timers/promises';

delete process.env['NODE_OPTIONS']; // child processes receive their signals on time
const { LATE_MS } = process.env;

const isDue = new Promise<void>((resolve) => {
  subscribe('child_process', (message) => {
    const child = (message as { process: ChildProcess }).process;
    child.once('exit', () => child.spawnfile === '/bin/sh' && resolve(LATE_MS ? sleep(Number(LATE_MS)) : endOfTurn()));
  });
});

const emitter: EventEmitter = process;
const emit = emitter.emit.bind(emitter);
emitter.emit = (event: string, ...args: unknown[]): boolean => {
  if (event !== 'SIGINT' && event !== 'SIGTERM') return emit(event, ...args);
  process.stderr.write(`delaying ${event}\n`);
  void isDue.then(() => emit(event, ...args));
  return true;
};
