// Detects a client that has stopped reading its response: one that has accepted no data for one to two intervals.
import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { Alarm } from '../../core/runtime/alarm';
import { type Clock, MAX_TIMER_MS } from '../../core/runtime/clock';

/**
 * Above this many waiting bytes, a slow client may need longer than an interval for one "drain" event.
 * The timeout of the socket then decides, because it also notices the progress within a chunk.
 */
const LARGE_BACKLOG = 1_048_576;

/** Calls `onStall` once if the client stops reading. `interval` is in ms. Returns a function that stops watching. */
export function watchForStall(response: ServerResponse, interval: number, clock: Clock, onStall: () => void) {
  const http2Stream = (response as { stream?: Socket }).stream;
  const writable = http2Stream ?? response;
  const alarm = new Alarm(clock).unref();
  let wasBlocked = false;
  let stopTimeout: (() => void) | undefined;

  const onDrain = (): void => {
    wasBlocked = false;
    stopTimeout?.();
    stopTimeout = undefined;
  };

  const check = (): void => {
    if (wasBlocked) return onStall();
    alarm.set(interval, check);
    if (!writable.writableNeedDrain || stopTimeout) return;

    const socket = http2Stream ?? response.socket;
    const isLarge = socket !== null && writable.writableLength > LARGE_BACKLOG;
    if (isLarge) stopTimeout = replaceTimeout(socket, timeoutOf(socket, interval), onStall);
    else wasBlocked = true;
  };

  response.prependListener('drain', onDrain); // compression middleware redirects `on` to its own stream
  alarm.set(interval, check);

  return (): void => {
    alarm.stop();
    stopTimeout?.();
    response.removeListener('drain', onDrain);
  };
}

function timeoutOf(socket: Socket, interval: number): number {
  // A TLS socket notices no progress within a chunk, so its client gets time in proportion to the size.
  if ('encrypted' in socket) return (interval * socket.writableLength) / LARGE_BACKLOG;

  // The first expiry only notes the progress so far.
  return interval / 2;
}

/** Sets the timeout of a socket. Returns a function that restores the previous one. */
function replaceTimeout(socket: Socket, ms: number, onTimeout: () => void): () => void {
  const previous = socket.timeout ?? 0;
  socket.setTimeout(Math.min(ms, MAX_TIMER_MS));
  socket.prependOnceListener('timeout', onTimeout); // before the server's listener, which destroys the socket

  return () => {
    socket.removeListener('timeout', onTimeout);
    socket.setTimeout(previous);
  };
}
