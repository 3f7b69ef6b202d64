import { Worker } from 'node:worker_threads';

/** The script of the watchdog thread. Each message replaces the pending deadline, and `null` cancels it. */
const SCRIPT = `
  const { writeSync } = require('node:fs');
  const { parentPort } = require('node:worker_threads');
  let timer;
  parentPort.on('message', (deadline) => {
    clearTimeout(timer);
    if (deadline === null) return;
    timer = setTimeout(() => {
      writeSync(2, deadline.message + '\\n');
      process.kill(process.pid, 'SIGKILL');
    }, deadline.timeout);
  });`;

let thread: Worker | undefined;

/**
 * Prints the message and kills this process after `timeout` ms, unless the watchdog is restarted or stopped first. It runs
 * in its own thread, so it also ends a loop that blocks the event loop, where Jest's timeout never fires.
 */
export function restartWatchdog(timeout: number, message: string): void {
  if (!thread) {
    thread = new Worker(SCRIPT, { eval: true, execArgv: [] });
    thread.unref();
  }
  thread.postMessage({ timeout, message });
}

export function stopWatchdog(): void {
  thread?.postMessage(null);
}
