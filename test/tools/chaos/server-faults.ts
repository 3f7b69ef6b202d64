import { setTimeout as sleep } from 'node:timers/promises';
import type { Server } from '../../support/servers/server';

/** Kills the server, and starts it again after `ms`. */
export async function restart(server: Server, ms: number): Promise<void> {
  await server.kill();
  await sleep(ms);
  await server.start();
}

/** Suspends the server's processes for `ms`. Connections stay open. */
export async function pause(server: Server, ms: number): Promise<void> {
  server.pause();
  await sleep(ms);
  server.resume();
}
