// The backend always has its own client. The application's pool may be full when a renewal is due, its timeouts may be too long for a
// failover, and it may be closed at shutdown before the last lock is released.
import type { Db, MongoClient, MongoClientOptions, ReadConcern } from 'mongodb';
import { LockConfigError } from '../../core/errors';
import { driverClassOf, loadDriver } from '../kit/driver';
import { messageOf } from '../kit/unavailable';

export interface ClientSettings {
  /** A URL, a Mongoose `Connection`, a `MongoClient` or a `Db`. */
  readonly target: string | object;
  readonly options: (MongoClientOptions & { readonly dbName?: string }) | undefined;
  readonly commandTimeout: number;
}

interface MongooseConnection {
  readonly db: Db | undefined;
  getClient(): MongoClient;
  asPromise(): Promise<unknown>;
}

interface Recipe {
  readonly Client: typeof MongoClient;
  readonly url: string;
  readonly options?: MongoClientOptions;
  /** Default: the database of the URL. */
  readonly database?: string;
}

export interface Link {
  readonly client: MongoClient;
  readonly db: Db;
}

/** The options of the application's client that say how to reach the server. */
const COPIED =
  `appName replicaSet directConnection serverApi maxPoolSize runtimeAdapters srvServiceName srvMaxHosts srvAllowedHostsSuffix
  srvHostValidator proxyHost proxyPort proxyUsername proxyPassword family lookup hints localAddress autoSelectFamily
  autoSelectFamilyAttemptTimeout tls tlsCAFile tlsCRLFile tlsCertificateKeyFile ca cert crl key pfx passphrase secureContext servername
  rejectUnauthorized checkServerIdentity allowPartialTrustChain ciphers ecdhCurve minDHSize secureProtocol ALPNProtocols`.split(
    /\s+/,
  );

/** Creates the backend's client, without connecting it. @throws LockConfigError if the driver is missing or rejects the settings */
export async function createClient({ target, options, commandTimeout }: ClientSettings): Promise<Link> {
  const recipe: Recipe = typeof target === 'string' ? { Client: loadClient(), url: target } : await recipeOf(target);
  try {
    const client = new recipe.Client(recipe.url, {
      ...recipe.options,
      // Together, these two fail the requests to a frozen primary within 7 s, before its successor is elected.
      heartbeatFrequencyMS: 2_000,
      connectTimeoutMS: 5_000,
      // Much shorter than commandTimeout: a lease counts from before its request, so the wait for an election happens between requests.
      serverSelectionTimeoutMS: Math.ceil(Math.max(commandTimeout / 10, Math.min(commandTimeout / 2, 2_000))),
      socketTimeoutMS: Math.ceil(commandTimeout) + 2_000, // frees the connections of abandoned requests
      maxIdleTimeMS: 60_000,
      ...options,
      retryWrites: false, // the lease rule retries, and must know which requests were never sent
    });
    const db = client.db(options?.dbName ?? recipe.database, {
      readPreference: 'primary',
      readConcern: { level: 'local' } as ReadConcern, // a compare-and-set with a majority write confirms every read
      writeConcern: { w: 'majority', wtimeoutMS: Math.ceil(commandTimeout) },
    });
    return { client, db };
  } catch (error) {
    const reason = messageOf(error).replaceAll(recipe.url, '…').replace(/\.$/, '');
    throw new LockConfigError(`The MongoDB driver rejected the URL or the options: ${reason}.`);
  }
}

async function recipeOf(target: object): Promise<Recipe> {
  if ('databaseName' in target) return copyOf((target as Db).client, (target as Db).databaseName);
  if (!('getClient' in target)) return copyOf(target as MongoClient, (target as MongoClient).db().databaseName);
  const connection = target as MongooseConnection;
  if (!connection.db) await connection.asPromise(); // the database is only known after the first connect
  if (!connection.db) throw new Error('the Mongoose connection has not been opened');
  return copyOf(connection.getClient(), connection.db.databaseName);
}

function copyOf(client: MongoClient, database: string): Recipe {
  const { srvHost, hosts, loadBalanced, credentials, dbName } = client.options;
  const { username, password, source, mechanism, mechanismProperties } = credentials ?? {};
  // Until the client has connected, a default authSource may still be replaced by the TXT record of an SRV host.
  const isDefaultSource = hosts.length === 0 && source === dbName;
  const options = {
    ...Object.fromEntries(Object.entries(client.options).filter(([name]) => COPIED.includes(name))),
    ...(!srvHost && { srvServiceName: undefined, srvMaxHosts: undefined }), // the driver rejects its own defaults
    ...(username && { auth: { username, password } }),
    ...{ dbName, authMechanism: mechanism, authMechanismProperties: mechanismProperties },
    authSource: isDefaultSource ? undefined : source,
  } as MongoClientOptions;
  const address = srvHost ? `mongodb+srv://${srvHost}` : `mongodb://${hosts.map(hostOf).join()}`;
  const Client = driverClassOf(client, 'db') as typeof MongoClient;
  return { Client, url: `${address}/${loadBalanced ? '?loadBalanced=true' : ''}`, options, database };
}

function hostOf(host: { readonly socketPath: string | undefined; toString(): string }): string {
  return host.socketPath ? encodeURIComponent(host.socketPath) : host.toString();
}

function loadClient(): typeof MongoClient {
  return loadDriver<{ MongoClient: typeof MongoClient }>({
    caller: 'mongoBackend',
    name: 'mongodb',
    versions: ['5', '6', '7', '8'],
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
