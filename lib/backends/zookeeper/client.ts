import { setImmediate } from '../../core/runtime/clock';

// `any`, as in Node's EventEmitter; stricter types reject the real client.
// eslint-disable-next-line @typescript-eslint/no-explicit-any
type Listener = (...args: any[]) => void;

/** The part of a node's metadata that nestlock uses. */
export interface Stat {
  /** The ID (zxid) of the transaction that last created or deleted a child. */
  readonly pzxid: number;
  readonly ephemeralOwner: string;
}

type Done<T extends readonly unknown[] = []> = (code: number, message: string, ...values: T) => void;

/**
 * The requests of the C client. Each returns 0 and calls back once, or returns an error code and does not call back.
 * Two clients must not share a callback, since the driver stores a reference to the client on the callback function.
 */
export interface ClientRequests {
  a_create(path: string, data: string, flags: number, done: Done<[path: string]>): number;
  a_delete_(path: string, version: number, done: Done): number;
  a_set(path: string, data: string, version: number, done: Done<[stat: Stat]>): number;
  a_get(path: string, watch: boolean, done: Done<[stat: Stat, data: Buffer | null]>): number;
  a_exists(path: string, watch: boolean, done: Done<[stat: Stat]>): number;
  a_get_children2(path: string, watch: boolean, done: Done<[names: string[], stat: Stat]>): number;
  a_sync(path: string, done: Done<[path: string]>): number;
}

/** The part of the package `zookeeper` that nestlock uses. */
export interface ZooKeeperClient extends ClientRequests {
  /**
   * The native client. Calling it directly bypasses the JavaScript wrapper, whose log formatting takes longer than
   * the call itself.
   */
  readonly native?: ClientRequests;
  /** The connection state: 0 if the client is neither connected nor connecting. */
  readonly state: number;
  /** The session timeout that the server has granted, in ms. */
  readonly timeout: number;
  /** The id of the session, in hexadecimal. */
  readonly client_id: string;
  readonly client_password: string;
  init(): unknown;
  /**
   * Closes the client, and ends the session if connected.
   * Any call after this, or after the `close` event, crashes the process.
   */
  close(): unknown;
  /** Replaces the list of servers. Closes the socket if its server is not in the new list. */
  set_servers(addresses: string): number;
  add_auth(scheme: string, auth: string, done: Done): number;
  a_set_acl(path: string, version: number, acl: readonly object[], done: Done): number;
  on(event: string, listener: Listener): unknown;
}

/** Runs the function after the client's callback has returned, since no client may be used during a callback. */
export function defer(run: () => void): void {
  setImmediate(run);
}

/** The `state` of a client that has a connection and a session. */
export const CONNECTED = 3;

export const Flags = { ephemeralSequential: 3, ephemeral: 1, container: 4 } as const;

export const Code = {
  ok: 0,
  systemError: -1,
  runtimeInconsistency: -2,
  dataInconsistency: -3,
  connectionLoss: -4,
  marshallingError: -5,
  operationTimeout: -7,
  invalidState: -9,
  noNode: -101,
  noAuth: -102,
  nodeExists: -110,
  sessionExpired: -112,
  invalidAcl: -114,
  authFailed: -115,
  closing: -116,
  sessionMoved: -118,
} as const;
