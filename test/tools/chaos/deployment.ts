import type { BackendChoice } from '../../support/processes/backend-choice';
import type { TcpProxy } from '../../support/servers/proxy';
import type { Promises } from './checker';
import type { BrokenChoice } from './plan';
import type { Random } from './random';

/** The methods of a `TcpProxy` that inject network faults for a member. */
export type Wire = Pick<TcpProxy, 'cut' | 'hold' | 'drop' | 'delay' | 'restore' | 'close'>;

/** A member's own network path to the servers, into which faults can be injected. */
export interface Link {
  readonly backend: BackendChoice | BrokenChoice;
  readonly wires: readonly Wire[];
  /** The prefix of the member's command line. Default: none. */
  readonly commandPrefix?: readonly string[];
}

/** Injects a server fault for about `ms`, and resolves when the fault has ended. Uses `random` for all its choices. */
export type ServerFault = (ms: number, random: Random) => Promise<unknown>;

/** The servers that store the locks, with their guarantees and the faults that they support. */
export interface Deployment {
  readonly promises: Promises;
  /** How long a call may wait for an unavailable store, for each key, in ms. */
  readonly commandTimeout: number;
  /** The longest duration of a server fault, as a multiple of the ttl. Default: 1.5. */
  readonly longestFault?: number;
  /** The minimum and maximum duration of a server fault in ms, for servers whose failover takes a fixed time. Overrides `longestFault`. */
  readonly faultDuration?: readonly [number, number];
  /** Whether the backend supports shared locks. Default: true. */
  readonly hasShared?: boolean;
  /** Whether `acquire` and multi-key locks are available. Default: true. */
  readonly hasHandles?: boolean;
  readonly faults: Readonly<Record<string, ServerFault>>;
  link(): Promise<Link>;
  /** Probes the servers, and resolves when they reply. If the reply is slow, a lock that expires at that time is not a violation. */
  ask(): Promise<unknown>;
  /** The table that critical sections write to through the transaction of their lock. */
  readonly table?: SharedTable;
  /** Lists the lock data that remains in the store after all members have exited. */
  leftovers(): Promise<readonly string[]>;
  /** Deletes the expired locks, if `leftovers` would otherwise list them. */
  deleteExpired?(): Promise<void>;
  /** Lists the work that the deployment expects of the members, but that has not happened. */
  missingWork?(): readonly string[];
  stop(): Promise<void>;
}

export interface SharedTable {
  readonly name: string;
  /** Creates the table, with a row of value 0 for each id. */
  create(ids: readonly string[]): Promise<void>;
  /** Returns the current values, by id. */
  values(): Promise<ReadonlyMap<string, number>>;
  /** Returns every committed write. Each transaction also records its write in the table `<name>_log`. */
  log(): Promise<readonly LoggedWrite[]>;
}

export interface LoggedWrite {
  readonly section: string;
  readonly id: string;
  /** The value that the section read. The section wrote this value plus 1. */
  readonly value: number;
}
