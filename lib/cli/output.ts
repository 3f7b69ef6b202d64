import { writeSync } from 'node:fs';
import { Writable } from 'node:stream';
import type { LockHolder } from '../core/backend';
import { visible } from '../core/input/visible';

/** How long to wait before the next try if a pipe is full, in ms. */
const PAUSE = 10;

/** Not with Node's own streams: they make a pipe fail for all others who write to it as soon as it is full. */
function write(fd: number, data: Buffer): void {
  for (let rest = data; rest.length > 0;)
    try {
      rest = rest.subarray(writeSync(fd, rest));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE);
    }
}

/** Has drivers write like that, too, whether they use `console` or only ask whether there is a terminal. */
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

/** Writes a line to the standard error. If that is impossible, there is nowhere left to say it. */
export function complain(line: string): void {
  try {
    write(2, Buffer.from(`${line}\n`));
  } catch {
    // its reader has gone
  }
}

/** Writes what happens to the standard error, for people or for programs. */
export interface Say {
  (event: string, text: string, details?: object): void;
  /** The line that it would write. */
  line(event: string, text: string, details?: object): string;
}

export function sayFor({ key, json }: { readonly key: string; readonly json: boolean }): Say {
  const line: Say['line'] = (event, text, details) =>
    json ? jsonOf({ event, key, ...details }) : `nestlock: ${visible(text)}`;
  const say = (...args: Parameters<Say>): void => complain(line(...args));
  return Object.assign(say, { line });
}

/** Writes a result. @throws the error of Node, EPIPE if its reader has gone */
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
