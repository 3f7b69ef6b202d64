import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

/** Forwards connections to the host and port of `target`, and delays the replies by `delay` ms. */
export async function startProxy(target: string, delay = 0) {
  const url = new URL(target);
  const { hostname, port } = url;
  const clients = new Set<Socket>();
  let isCut = false;

  const server = createServer({ noDelay: true }, (client) => {
    if (isCut) {
      client.destroy();
      return;
    }

    const store = connect(Number(port), hostname);
    clients.add(client);
    client.pipe(store);
    store.on('data', (reply) => setTimeout(() => client.write(reply), delay));

    for (const event of ['close', 'error']) {
      client.on(event, () => store.destroy());
      store.on(event, () => client.destroy());
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  server.unref(); // lets the test process exit
  url.host = `127.0.0.1:${(server.address() as AddressInfo).port}`;

  const cut = () => {
    isCut = true;
    for (const client of clients) client.destroy();
  };
  return { url: url.href, cut };
}
