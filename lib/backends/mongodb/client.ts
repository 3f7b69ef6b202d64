// The backend always has its own client. The application's pool may be full when a renewal is due, its timeouts may be too long for a
// failover, and it may be closed at shutdown before the last lock is released.
import type { Db, MongoClient, MongoClientOptions, ReadConcern } from 'mongodb';
import { LockConfigError } from '../../core/errors';
import { driverClassOf, loadDriver } from '../kit/driver';
import { messageOf, reasonOf } from '../kit/unavailable';

export interface MongoSettings {
  /** A URL, a Mongoose `Connection`, a `MongoClient` or a `Db`. */
  readonly target: string | object;
  readonly options: (MongoClientOptions & { readonly dbName?: string }) | undefined;
  readonly collection: string;
  readonly commandTimeout: number;
}

type ClientSpec = readonly [Client: typeof MongoClient, url: string, options?: MongoClientOptions, database?: string];

/** The connection options that are copied from the application's client. */
const COPIED_OPTIONS = `appName dbName replicaSet directConnection serverApi maxPoolSize runtimeAdapters srvServiceName srvMaxHosts
  srvAllowedHostsSuffix srvHostValidator proxyHost proxyPort proxyUsername proxyPassword family lookup hints localAddress autoSelectFamily
  autoSelectFamilyAttemptTimeout tls tlsCAFile tlsCRLFile tlsCertificateKeyFile ca cert crl key pfx passphrase secureContext servername
  rejectUnauthorized checkServerIdentity allowPartialTrustChain ciphers ecdhCurve minDHSize secureProtocol ALPNProtocols`;

/** Creates the backend's client, without connecting it. @throws LockConfigError if the driver is missing or rejects the settings */
export async function createClient({ target, options, commandTimeout }: MongoSettings): Promise<[MongoClient, Db]> {
  const [Client, url, copied, database] = await clientSpecOf(target);
  try {
    const client = new Client(url, {
      ...copied,
      // Together, these two options make requests to a frozen primary fail within 7 s, before its successor is elected.
      heartbeatFrequencyMS: 2_000,
      connectTimeoutMS: 5_000,
      // Much shorter than commandTimeout. A lease's ttl counts from before its request is sent, so one request that waited for an election
      // would use up the ttl. The call retries instead.
      serverSelectionTimeoutMS: Math.ceil(Math.max(commandTimeout / 10, Math.min(commandTimeout / 2, 2_000))),
      socketTimeoutMS: Math.ceil(commandTimeout) + 2_000, // frees the connections of abandoned requests
      maxIdleTimeMS: 60_000,
      ...options,
      retryWrites: false, // `LeaseStrategy` retries instead, since a driver's retry would hide whether a failed request was ever sent
    });
    const readConcern = { level: 'local' } as ReadConcern; // enough, since a compare-and-set confirms the read before a lock is granted
    // A standalone MongoDB 4.2 does not journal majority writes by default.
    const writeConcern = { w: 'majority', journal: true, wtimeoutMS: Math.ceil(commandTimeout) } as const;
    return [client, client.db(options?.dbName ?? database, { readPreference: 'primary', readConcern, writeConcern })];
  } catch (error) {
    const reason = reasonOf(messageOf(error).replaceAll(url, '…'));
    throw new LockConfigError(`The MongoDB driver rejected the URL or the options: ${reason}.`);
  }
}

async function clientSpecOf(target: string | object): Promise<ClientSpec> {
  if (typeof target === 'string') return [loadClient(), target];
  if ('databaseName' in target) return copyOf((target as Db).client, (target as Db).databaseName);
  if (!('getClient' in target)) return copyOf(target as MongoClient);
  const mongoose = target as { db?: Db; getClient(): MongoClient; asPromise(): Promise<unknown> };
  if (!mongoose.db) await mongoose.asPromise(); // the database is only known after the first connect
  if (!mongoose.db) throw new Error('the Mongoose connection has not been opened');
  return copyOf(mongoose.getClient(), mongoose.db.databaseName);
}

function copyOf(client: MongoClient, database?: string): ClientSpec {
  const { srvHost, hosts, loadBalanced, credentials, dbName } = client.options;
  const { username, password, source, mechanism, mechanismProperties } = credentials ?? {};
  const names = COPIED_OPTIONS.split(/\s+/).filter((name) => srvHost || !name.startsWith('srv'));
  const options = {
    ...Object.fromEntries(Object.entries(client.options).filter(([name]) => names.includes(name))),
    ...(username && { auth: { username, password } }),
    ...{ authMechanism: mechanism, authMechanismProperties: mechanismProperties },
    // Do not copy a default authSource before the client has resolved its SRV host: it would override the one in the host's TXT record.
    authSource: hosts.length === 0 && source === dbName ? undefined : source,
  } as MongoClientOptions;
  const seeds = hosts.map((host) => (host.socketPath ? encodeURIComponent(host.socketPath) : host.toString()));
  const url = `mongodb${srvHost ? '+srv' : ''}://${srvHost ?? seeds.join()}/${loadBalanced ? '?loadBalanced=true' : ''}`;
  return [driverClassOf(client, 'db') as typeof MongoClient, url, options, database];
}

function loadClient(): typeof MongoClient {
  return loadDriver<{ MongoClient: typeof MongoClient }>({
    ...{ caller: 'mongoBackend', name: 'mongodb', versions: ['5', '6', '7', '8'] },
    alternative: { inCode: ', or pass the Mongoose connection', inCommand: '' },
    load(part, fail) {
      try {
        return (part === 'manifest' ? require('mongodb/package.json') : require('mongodb')) as unknown;
      } catch (error) {
        return fail(error);
      }
    },
  }).MongoClient;
}
