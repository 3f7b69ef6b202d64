import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import { mysqlBackend } from '../../../../lib/backends/sql/mysql';
import { LockService } from '../../../../lib/core/lock-service';
import { startMariaDb } from '../../../support/servers/mariadb';

/**
 * A proxy in a worker thread. Like MySQL 8.0.24 and newer, it sends an error before it closes an idle connection. A driver whose
 * event loop is blocked at that time mistakes the error for the reply to its next statement.
 */
const MYSQL_PROXY = `
const { connect, createServer } = require('node:net');
const { parentPort, workerData: port } = require('node:worker_threads');
const body = Buffer.from('\\xff\\xbf\\x0f#HY000The client was disconnected by the server because of inactivity.', 'latin1');
const error = Buffer.concat([Buffer.from([body.length, 0, 0, 0]), body]);
const server = createServer({ allowHalfOpen: true }, (client) => {
  const upstream = connect(port, '127.0.0.1');
  client.on('error', () => upstream.destroy()).on('close', () => upstream.destroy());
  client.pipe(upstream);
  upstream.on('error', () => undefined).on('data', (data) => client.write(data)).on('close', () => client.end(error));
});
server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port));
`;

it('the first lock after a quiet time works, although MySQL has closed the connection with error 4031', async () => {
  const server = await startMariaDb({ conf: ['wait-timeout=1'] });
  const proxy = new Worker(MYSQL_PROXY, { eval: true, workerData: server.port });
  const [port] = (await once(proxy, 'message')) as [number];
  const url = server.url.replace(String(server.port), String(port));
  const locks = new LockService({ backend: mysqlBackend({ url, commandTimeout: '20s' }), ttl: '1m' });
  const warn = jest.spyOn(console, 'error').mockImplementation(() => undefined); // mysql2 logs the unexpected packet
  try {
    await locks.run('k', () => undefined);
    for (let i = 0; i < 2; i++) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_500);
      expect(await locks.run('k', () => 'done')).toBe('done');
    }
  } finally {
    warn.mockRestore();
    await locks.close();
    await proxy.terminate();
    await server.stop();
  }
});
