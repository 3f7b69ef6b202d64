// For `node --require`: the process stands still between the grant of its lock and its section, for as long as BLOCKED_MS says.
import { subscribe } from 'node:diagnostics_channel';

subscribe('tracing:nestlock:hold:start', () => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(process.env['BLOCKED_MS']));
});
