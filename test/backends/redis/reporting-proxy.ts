import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { HOST } from '../../support/servers/ports';
import type { Target } from '../../support/servers/proxy';

/** Starts a proxy like Envoy: while it has no server, it keeps client connections open and replies to each command with an error. */
export async function startReportingProxy(first: Target) {
  let target: Target | undefined = first;
  let refusals = 0;
  const all = new Set<Socket>();
  const server = createServer((client) => {
    let upstream: Socket | undefined;
    all.add(client.on('error', () => undefined));
    client.on('data', (data) => {
      const commands = data.toString('latin1').match(/(^|\r\n)\*\d+\r\n\$/g) ?? [];
      if (!target) {
        refusals++;
        return client.write('-upstream failure\r\n'.repeat(commands.length));
      }
      if (!upstream || upstream.destroyed) {
        upstream = connect(target.port, target.host).on('error', () => undefined);
        upstream.on('data', (answer) => client.write(answer));
        all.add(upstream);
      }
      return upstream.write(data);
    });
  });
  await once(server.listen(0, HOST), 'listening');
  const endAll = (of: (port: number | undefined) => boolean): void => {
    for (const socket of all) if (of(socket.remotePort)) socket.destroy();
  };
  return {
    url: `redis://${HOST}:${(server.address() as AddressInfo).port}`,
    /** How many requests the proxy has answered with errors. */
    get refusals(): number {
      return refusals;
    },
    /** Forwards requests to another server from now on. Pass `undefined` to simulate an outage. */
    routeTo(next: Target | undefined): void {
      const last = target?.port;
      target = next;
      endAll((port) => port === last);
    },
    close(): void {
      server.close();
      endAll(() => true);
    },
  };
}
