import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { reportOf, spawnScript } from '../../support/processes/spawn';
import { ipProgram, whereNetworksWork } from '../../support/servers/network';
import { useEnsemble } from './support';

const zookeeper = useEnsemble({ isolable: false });

const SET_UP = '"$0" link set lo up && "$0" address add fd00::1/64 dev lo nodad && exec "$@"';

whereNetworksWork(it)('on a machine with only IPv6, a session leaves a silent server, and keeps its lock', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'nestlock-ipv6-'));
  // A Unix socket can be reached from another network namespace.
  const relays = zookeeper.ensemble.servers.map(({ host, port }) =>
    createServer((client) => {
      const upstream = connect(port, host);
      for (const socket of [client, upstream]) socket.on('error', () => undefined);
      client.pipe(upstream).pipe(client);
    }).listen(join(folder, String(port))),
  );
  try {
    await Promise.all(relays.map((relay) => once(relay, 'listening')));
    const paths = relays.map((relay) => relay.address() as string);
    const namespace = ['unshare', '--net', '/bin/sh', '-c', SET_UP, await ipProgram()];
    const child = spawnScript(join(__dirname, 'ipv6.fixture.ts'), paths, {}, [], namespace);
    expect(await reportOf(child)).toEqual({ call: 'works', held: true });
  } finally {
    for (const relay of relays) relay.close();
    await rm(folder, { recursive: true, force: true });
  }
});
