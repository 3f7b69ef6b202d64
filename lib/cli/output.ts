import { writeSync } from 'node:fs';
import { Writable } from 'node:stream';
import type { LockHolder } from '../core/backend';
import { visible } from '../core/runtime/visible';

/** The delay before retrying a write to a full pipe, in ms. */
const RETRY_DELAY = 10;

/**
 * Writes synchronously. Node's streams would make a pipe non-blocking, and writes by other processes would then fail
 * on a full pipe.
 */
function write(fd: number, data: Buffer): void {
  let rest = data;
  while (rest.length > 0) {
    try {
      const written = writeSync(fd, rest);
      rest = rest.subarray(written);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_DELAY); // sleeps synchronously
    }
  }
}

/**
 * Replaces `process.stdout` and `process.stderr`.
 * Node's own streams make their pipe non-blocking as soon as a driver accesses them.
 */
export function replaceStreams(): void {
  for (const [name, fd] of Object.entries({ stdout: 1, stderr: 2 })) {
    const stream = new Writable({
      write(chunk: Buffer, _, done) {
        write(fd, chunk);
        done();
      },
    });
    Object.defineProperty(process, name, { value: Object.assign(stream, { fd }) });
  }
}

/** Writes a line to stderr. Ignores errors, because there is nowhere else to report them. */
export function printError(line: string): void {
  try {
    write(2, Buffer.from(`${line}\n`));
  } catch {
    // The reader has closed the pipe.
  }
}

/** Logs an event to stderr, as text or, with `--json`, as JSON. */
export interface Log {
  (event: string, text: string, details?: object): void;
  /** Formats the event without writing it. */
  line(event: string, text: string, details?: object): string;
}

export function createLog({ key, json }: { readonly key: string; readonly json: boolean }): Log {
  const line: Log['line'] = (event, text, details) =>
    json ? jsonOf({ event, key, ...details }) : `nestlock: ${visible(text)}`;
  const log = (...args: Parameters<Log>): void => printError(line(...args));
  return Object.assign(log, { line });
}

/** Writes a line to stdout. @throws Node's write error, such as EPIPE if the reader has closed the pipe */
export function print(text: string): number {
  write(1, Buffer.from(`${text}\n`));
  return 0;
}

export function labelOf(holder: Pick<LockHolder, 'label'> | undefined): string {
  return holder?.label ?? (holder ? 'another process' : 'nobody');
}

export function jsonOf(value: object): string {
  const json = JSON.stringify(value, (_, each: unknown) => (typeof each === 'bigint' ? each.toString() : each));
  return visible(json, 'json');
}
