import { createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { MongoClient } from 'mongodb';
import { CLIENT_OPTIONS, formReplicaSet, MEMBER_ARGS, MongoServer, type ReplicaSet } from './mongodb';
import { mongoProgram } from './mongodb-program';
import type { Host } from './network';

/** A fixed port is safe, because each host is a separate network namespace. */
const PORT = 27_017;

/** Starts a replica set with MongoDB's default settings and one member on each host, and resolves when it is healthy. */
export async function startReplicaSetOn(hosts: readonly Host[]): Promise<ReplicaSet> {
  const binary = await mongoProgram();
  return formReplicaSet(hosts.map((host) => new HostedMember(host, binary)));
}

/** No route leads into a network namespace, so `client` connects through a Unix socket, which no partition affects. */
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
