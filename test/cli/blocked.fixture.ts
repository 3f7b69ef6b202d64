// For `node --require`: blocks the event loop for BLOCKED_MS ms between the acquisition of the lock and the critical section.
import { subscribe } from 'node:diagnostics_channel';

subscribe('tracing:nestlock:hold:start', () => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(process.env['BLOCKED_MS']));
});
