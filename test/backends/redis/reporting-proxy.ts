import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { HOST } from '../../support/servers/ports';
import type { Target } from '../../support/servers/proxy';

/** Starts a proxy like Envoy: while it has no server, it keeps client connections open and replies to each command with an error. */
export async function startReportingProxy(first: Target, refusal = 'upstream failure') {
  let target: Target | undefined = first;
  let refusals = 0;
  let onRefusal = (_: string): unknown => undefined;
  const all = new Set<Socket>();
  const server = createServer((client) => {
    let upstream: Socket | undefined;
    let upstreamTarget: Target | undefined;
    all.add(client.on('error', () => undefined));
    client.on('data', (data) => {
      const commands = data.toString('latin1').match(/(^|\r\n)\*\d+\r\n\$/g) ?? [];
      if (!target) {
        refusals++;
        onRefusal(data.toString('latin1'));
        return client.write(`-${refusal}\r\n`.repeat(commands.length));
      }
      if (!upstream || upstreamTarget !== target) {
        upstreamTarget = target;
        upstream = connect(target.port, target.host).on('error', () => undefined);
        upstream.on('data', (answer) => client.write(answer));
        all.add(upstream);
      }
      return upstream.write(data);
    });
  });
  await once(server.listen(0, HOST), 'listening');
  return {
    url: `redis://${HOST}:${(server.address() as AddressInfo).port}`,
    /** How many requests the proxy has answered with errors. */
    get refusals(): number {
      return refusals;
    },
    /** Forwards requests to another server from now on. Pass `undefined` to simulate an outage. Requests in flight still get their reply. */
    routeTo(next: Target | undefined): void {
      target = next;
    },
    /** Calls the listener with each request that is about to be answered with an error. */
    onRefusal: (listener: typeof onRefusal): void => void (onRefusal = listener),
    close(): void {
      server.close();
      for (const socket of all) socket.destroy();
    },
  };
}
