// Scans this process's descriptors, and then loads the package "invoices" in the given project.
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { reserveStaleDescriptors } from '../../../lib/backends/zookeeper/stale-descriptors';

async function main(project: string): Promise<void> {
  const load = createRequire(join(project, 'main.js'));
  load('./main.js'); // fills the loader's cache of resolved folders

  // Only the last descriptor of the scan affects the loader, and the order is arbitrary. Make that one a socket.
  const servers = Array.from({ length: 200 }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  await sleep(10); // the event loop registers the sockets

  reserveStaleDescriptors();
  process.send!(load('invoices'));
}

void main(process.argv[2]!);
