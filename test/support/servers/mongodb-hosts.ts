import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { MongoClient } from 'mongodb';
import { CLIENT_OPTIONS, formReplicaSet, MEMBER_ARGS, MongoServer, type ReplicaSet } from './mongodb';
import { mongoProgram } from './mongodb-program';
import type { Host } from './network';

/** The port of every replica set member. It cannot be in use already, because each member runs in its own network namespace. */
const PORT = 27_017;

/** Starts a replica set with MongoDB's default settings and one member on each host, and resolves when it is healthy. */
export async function startReplicaSetOn(hosts: readonly Host[]): Promise<ReplicaSet> {
  const binary = await mongoProgram();
  return formReplicaSet(hosts.map((host) => new HostedMember(host, binary)));
}

/**
 * A replica set member in a network namespace. This process has no route into the namespace, so `client` connects through a relay on a Unix
 * socket. Simulated network partitions do not affect that connection.
 */
class HostedMember extends MongoServer {
  override readonly client: MongoClient;
  private readonly relay: Server;

  constructor(on: Host, binary: string) {
    super(PORT, { args: MEMBER_ARGS, on }, binary);
    const path = join(this.folder, 'relay.sock');
    this.relay = createServer((socket) => pipeline(socket, on.connect(PORT), socket, () => {})).listen(path);
    this.client = new MongoClient(`mongodb://${encodeURIComponent(path)}/app?directConnection=true`, CLIENT_OPTIONS);
  }

  override async stop(): Promise<void> {
    await super.stop();
    this.relay.close();
  }
}
