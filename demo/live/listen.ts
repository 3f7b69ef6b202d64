import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Settings } from '../shop/settings';

/** The addresses that mean "all interfaces". Browsers do not open them, so the URL names the loopback address instead. */
const WILDCARDS: Readonly<Record<string, string>> = { '0.0.0.0': '127.0.0.1', '::': '::1' };

/**
 * Starts listening, and resolves with the bound address. Calls the HTTP server directly, because Nest's `app.listen`
 * would log a failure before the caller can report it.
 *
 * @throws Error if the port is in use, or if the host is not an address of this machine
 */
export async function listen(server: Server, { host, port }: Pick<Settings, 'host' | 'port'>): Promise<AddressInfo> {
  await once(server.listen(port, host), 'listening').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'EADDRINUSE') throw new Error(`Port ${port} is taken. Choose another one: PORT=3001 npm start`);
    if (error.code === 'EADDRNOTAVAIL')
      throw new Error(`Expected HOST to be an address of this machine, got "${host}"`);
    throw error;
  });
  return server.address() as AddressInfo;
}

/** Returns the startup message: the URL, example requests, and a warning unless the address is a loopback address. */
export function startupMessage({ address, port }: AddressInfo): string {
  const host = WILDCARDS[address] ?? address;
  const url = `http://${host.includes(':') ? `[${host}]` : host}:${port}`;
  const isLoopback = address.startsWith('127.') || address === '::1';
  const warning = `
Warning: listening on ${address} (HOST). The page has no authentication: anyone who can reach port ${port} can kill its instances.
`;
  return `${isLoopback ? '' : warning}
Open ${url} in a browser. Or buy tickets here:

  curl ${url}/events
  curl ${url}/events/concert/tickets -H 'content-type: application/json' -d '{"buyer":"ada","seats":2}'
  curl ${url}/events/concert/sales
`;
}
