// Forwards TCP connections to a local port, and delays the traffic to the server: `node proxy-process.mjs <port>`.
// A second thread times the delay by sleeping in `Atomics.wait`, because the 1 ms resolution of `setTimeout` is too coarse.
import { connect, createServer } from 'node:net';
import { isMainThread, parentPort, Worker } from 'node:worker_threads';
import { now } from '../clock.mjs';

const HOST = '127.0.0.1';

if (isMainThread) serve(Number(process.argv[2]));
else {
  const cell = new Int32Array(new SharedArrayBuffer(4));
  parentPort.on('message', (due) => {
    Atomics.wait(cell, 0, 0, due - now());
    parentPort.postMessage(undefined);
  });
}

function serve(port) {
  const timer = new Worker(new URL(import.meta.url));
  const queue = [];
  let delayMs = 0;

  const delay = (action) => {
    if (queue.push({ due: now() + delayMs, action }) === 1) timer.postMessage(queue[0].due);
  };
  timer.on('message', () => {
    while (queue.length > 0 && queue[0].due <= now()) queue.shift().action();
    if (queue.length > 0) timer.postMessage(queue[0].due);
  });

  const proxy = createServer({ noDelay: true }, (client) => {
    const server = connect({ port, host: HOST, noDelay: true });
    client.on('data', (data) => delay(() => server.write(data)));
    client.on('close', () => delay(() => server.end()));
    server.on('data', (data) => client.write(data));
    server.on('close', () => client.end());
    // Ignore socket errors, because every error is followed by a 'close' event.
    for (const socket of [client, server]) socket.on('error', () => undefined);
  });

  process.on('message', ({ params }) => {
    delayMs = params.delayMs;
    process.send({ result: proxy.address().port });
  });
  process.on('disconnect', () => process.exit());
  proxy.listen(0, HOST, () => process.send({ result: 'ready' }));
}
