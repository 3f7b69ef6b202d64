import { type Document, MongoClient } from 'mongodb';
import { mongoProgram } from './mongodb-program';
import type { Host } from './network';
import { Server, startOnFreePort } from './server';
import { until } from './until';

export interface MongoOptions {
  /** Further arguments of `mongod`, such as `--auth`. */
  readonly args?: readonly string[];
  /** The network namespace of the server. Default: this machine. */
  readonly on?: Host | undefined;
}

export interface ReplicaSetOptions {
  /** The number of members. Default: 3. */
  readonly size?: number;
  /** The `settings` of the replica set, such as `electionTimeoutMillis`. Default: MongoDB's defaults. */
  readonly settings?: Document;
}

const SET = 'set';

/** The arguments of `mongod` for a member of a replica set. */
export const MEMBER_ARGS = ['--replSet', SET, '--oplogSize', '128'];

/** The options of the `MongoClient` for a test's own queries. They make the client wait for a restarting server and detect it quickly. */
export const CLIENT_OPTIONS = { serverSelectionTimeoutMS: 120_000, heartbeatFrequencyMS: 500 };

/** Starts a standalone MongoDB server. Journaled writes survive `kill()` and `start()`. */
export async function startMongo(options: MongoOptions = {}): Promise<MongoServer> {
  const binary = await mongoProgram();
  return startOnFreePort((port) => new MongoServer(port, options, binary));
}

/** Starts a replica set, and resolves when it has a primary and all other members are secondaries. */
export async function startReplicaSet({ size = 3, settings = {} }: ReplicaSetOptions = {}): Promise<ReplicaSet> {
  const members = await Promise.all(Array.from({ length: size }, () => startMongo({ args: MEMBER_ARGS })));
  return formReplicaSet(members, settings);
}

/** Starts the servers that are not running yet, and forms a healthy replica set. Stops all servers if that fails. */
export async function formReplicaSet(servers: readonly MongoServer[], settings: Document = {}): Promise<ReplicaSet> {
  const set = new ReplicaSet(servers);
  try {
    await Promise.all(servers.filter(({ running }) => !running).map((server) => server.start()));
    const members = set.members.map(({ address }, _id) => ({ _id, host: address }));
    await set.members[0]!.command({ replSetInitiate: { _id: SET, members, settings } });
    await set.untilHealthy();
    return set;
  } catch (error) {
    await set.stop();
    throw error;
  }
}

export class MongoServer extends Server {
  readonly address: string;
  /** The URL for a direct connection to the database `app` on this server. */
  readonly url: string;
  /** A client for the test's own queries. It connects on first use. */
  readonly client: MongoClient;

  constructor(port: number, { args = [], on }: MongoOptions, binary: string) {
    super(
      {
        name: 'mongodb',
        on,
        command: ({ host, folder }) => [
          ...[binary, '--bind_ip', host, '--port', String(port), '--dbpath', folder, '--nounixsocket'],
          ...['--wiredTigerCacheSizeGB', '0.25', '--setParameter', 'diagnosticDataCollectionEnabled=false'],
          // Test commands let tests inject errors with MongoDB's `configureFailPoint` command.
          ...['--setParameter', 'enableTestCommands=1', ...args],
        ],
        ready: /waiting for connections/i,
        stopSignal: 'SIGKILL', // a member of a replica set would take 15 s to shut down
      },
      port,
    );
    this.address = `${this.host}:${port}`;
    this.url = `mongodb://${this.address}/app?directConnection=true`;
    this.client = new MongoClient(this.url, CLIENT_OPTIONS);
  }

  /** Runs a command in the `admin` database. */
  command(command: Document): Promise<Document> {
    return this.client.db('admin').command(command);
  }

  override async stop(): Promise<void> {
    // Resume the server in case it is paused, because `client.close()` needs the server to end the client's sessions.
    if (this.running) this.resume();
    await this.client.close();
    await super.stop();
  }
}

export class ReplicaSet {
  /** The URL of the database `app`, with the addresses of all replica set members. */
  readonly url: string;

  constructor(readonly members: readonly MongoServer[]) {
    this.url = `mongodb://${members.map(({ address }) => address).join()}/app?replicaSet=${SET}`;
  }

  /** Waits until one of the candidates is the primary. Do not pass paused members, which never respond. */
  primary(candidates = this.members): Promise<MongoServer> {
    return until('a primary', async () => {
      const running = candidates.filter((member) => member.running);
      const states = await Promise.all(running.map((member) => member.command({ hello: 1 })));
      return running[states.findIndex((state) => state['isWritablePrimary'] === true)];
    });
  }

  /** Waits until one member is the primary and all others are secondaries. */
  async untilHealthy(): Promise<void> {
    await until('a primary and secondaries', async () => {
      const states = await Promise.all(this.members.map((member) => member.command({ hello: 1 })));
      const others = states.filter((state) => state['secondary'] !== true);
      return others.length === 1 && others[0]!['isWritablePrimary'] === true;
    });
  }

  /**
   * Waits until every member has replicated a new write. Call this method before pausing the primary: a restarted member
   * is a secondary before it has connected to its sync source. If the source is paused during that handshake, the member
   * keeps waiting for the source, and the next primary has no majority.
   */
  async untilReplicating(): Promise<void> {
    const writeConcern = { w: this.members.length, wtimeoutMS: 5_000 };

    await until('a write on every member', async () => {
      const primary = await this.primary();
      return primary.client.db('health').collection('writes').insertOne({}, { writeConcern });
    });
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
  }
}
