import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { addAbortSignal, type Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { Host } from './network';
import { file, program } from './program';
import { Server, startOnFreePort } from './server';
import { ZooKeeperWriter } from './zookeeper-writer';

export interface ZooKeeperOptions {
  /** ZooKeeper's unit of time, in ms. Sessions expire at multiples of it. Default: 100. */
  readonly tickTime?: number;
  /** Additional lines for zoo.cfg, such as `'extendedTypesEnabled=true'` or `'maxSessionTimeout=5000'`. */
  readonly conf?: readonly string[];
  /** The interval at which the server removes empty container nodes, in ms. Default: 60,000, as in ZooKeeper. */
  readonly containerCheckInterval?: number;
  /** The server's id in its ensemble. Default: none, for a standalone server. */
  readonly myid?: number;
  /** The network namespace of the server. Default: this machine. */
  readonly on?: Host | undefined;
}

const OTHERWISE = 'Or use a server of your own: pass --url to the demo.';

/** JVM options for a fast start and little memory use. Skipping disk syncs (`forceSync=no`) is safe, as tests only kill processes. */
const JVM = [
  ...['-Xmx128m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData'],
  ...['-XX:+UnlockDiagnosticVMOptions', '-XX:-BytecodeVerificationRemote'],
  ...['-Dorg.slf4j.simpleLogger.defaultLogLevel=info', '-Dorg.slf4j.simpleLogger.showDateTime=true'],
  '-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS',
];

/** Starts a standalone ZooKeeper server. Its data survives `kill()` and a restart. */
export async function startZooKeeper(options: ZooKeeperOptions = {}): Promise<ZooKeeperServer> {
  const java = await javaWithZooKeeper();
  return startOnFreePort((port) => new ZooKeeperServer(port, options, java));
}

/** Returns the start of the server's command: `java`, the JVM options and the class path. */
export async function javaWithZooKeeper(): Promise<readonly string[]> {
  const java = await program('java', 'default-jre-headless', OTHERWISE);
  // The class path needs only zookeeper.jar and a logger, because the jar's manifest lists all other required libraries.
  const jar = await file('/usr/share/java/zookeeper.jar', 'libzookeeper-java', OTHERWISE);
  const logger = await file('/usr/share/java/slf4j-simple.jar', 'libslf4j-java', OTHERWISE);
  return [java, ...JVM, '-cp', `${jar}:${logger}`];
}

export class ZooKeeperServer extends Server {
  readonly connectString: string;
  private readonly on: Host | undefined;

  /** @param java - the result of `javaWithZooKeeper` */
  constructor(port: number, options: ZooKeeperOptions, java: readonly string[]) {
    const { tickTime = 100, conf = [], containerCheckInterval = 60_000, myid, on } = options;
    super(
      {
        name: 'zookeeper',
        on,
        prepare({ host, folder }) {
          const lines = [
            ...[`clientPort=${port}`, `clientPortAddress=${host}`, `dataDir=${folder}`, 'admin.enableServer=false'],
            ...[`tickTime=${tickTime}`, `minSessionTimeout=${2 * tickTime}`, 'maxSessionTimeout=60000'],
            ...['maxClientCnxns=0', '4lw.commands.whitelist=*', 'forceSync=no', 'preAllocSize=64'],
          ];
          writeFileSync(join(folder, 'zoo.cfg'), [...lines, ...conf, ''].join('\n'));
          if (myid !== undefined) writeFileSync(join(folder, 'myid'), String(myid));
        },
        command: ({ folder }) => [
          ...java,
          `-Dznode.container.checkIntervalMs=${containerCheckInterval}`,
          'org.apache.zookeeper.server.quorum.QuorumPeerMain',
          join(folder, 'zoo.cfg'),
        ],
        // The last log line before the server serves requests or looks for its peers. The port is bound by then.
        ready: /ZooKeeper audit is disabled/,
      },
      port,
    );
    this.on = on;
    this.connectString = `${this.host}:${port}`;
  }

  /** Checks whether the server accepts requests. In an ensemble, that requires a quorum. */
  override async serves(): Promise<boolean> {
    return (await this.mode()) !== undefined;
  }

  /** Returns `standalone`, `leader` or `follower`, or undefined while the server does not serve requests. */
  async mode(): Promise<string | undefined> {
    return /^Mode: (\w+)/m.exec(await this.fourLetter('srvr'))?.[1];
  }

  /** Creates a writer for this server. The caller must close it. */
  writer(): ZooKeeperWriter {
    return new ZooKeeperWriter(() => this.openConnection());
  }

  /** Sends a four-letter command (`srvr`, `mntr`, `cons`, `dump`, `wchs`, `wchc`, `wchp`), and resolves with the reply. */
  async fourLetter(word: string): Promise<string> {
    const socket = this.openConnection();
    socket.write(word);
    return text(socket);
  }

  /** Opens a connection to the client port, which is aborted after 10 s. */
  private openConnection(): Duplex {
    return addAbortSignal(AbortSignal.timeout(10_000), this.on?.connect(this.port) ?? connect(this.port, this.host));
  }
}
