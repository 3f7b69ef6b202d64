import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';

export const HOST = '127.0.0.1';

const FIRST = 10_000;
const LAST = 20_000;

/**
 * Returns a free port. The port 10,000 above it, which a Redis Cluster node also listens on, is free too. Both are below the ephemeral port
 * range. The port stays reserved against other `freePort` calls until this process exits, because its server may be down for a while.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = randomInt(FIRST, LAST);
    // Reserve first: `isFree` listens on the port, so it would disturb an owner that is just starting or restarting its server.
    if ((await reserve(port)) && (await isFree(port)) && (await isFree(port + LAST - FIRST))) return port;
  }
}

/** Returns `count` distinct free ports. */
export async function freePorts(count: number): Promise<number[]> {
  const ports = new Set<number>();
  while (ports.size < count) ports.add(await freePort());
  return [...ports];
}

/** Reserves a port by binding the UDP port of the same number, which no server uses. Resolves with `false` if it is already taken. */
async function reserve(port: number): Promise<boolean> {
  const socket = createSocket('udp4').unref();
  try {
    await once(socket.bind({ port, address: HOST, exclusive: true }), 'listening');
    return true;
  } catch {
    return false;
  }
}

async function isFree(port: number): Promise<boolean> {
  const server = createServer();
  try {
    await once(server.listen(port, HOST), 'listening');
    await new Promise((resolve) => server.close(resolve));
    return true;
  } catch {
    return false;
  }
}
