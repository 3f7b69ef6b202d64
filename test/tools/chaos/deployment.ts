import type { BackendChoice } from '../../support/processes/backend-choice';
import type { TcpProxy } from '../../support/servers/proxy';
import type { Promises } from './checker';
import type { BrokenChoice } from './plan';
import type { Random } from './random';

/** What of a `TcpProxy` disturbs a member. */
export type Wire = Pick<TcpProxy, 'cut' | 'hold' | 'drop' | 'delay' | 'restore' | 'close'>;

/** A member's own way to the servers, which can be disturbed. */
export interface Link {
  readonly backend: BackendChoice | BrokenChoice;
  readonly wires: readonly Wire[];
  /** What goes before the member's command. Default: nothing. */
  readonly before?: readonly string[];
}

/** A fault of the servers, which lasts for about `ms` and is over when it resolves. What it chooses, it chooses at random. */
export type ServerFault = (ms: number, random: Random) => Promise<unknown>;

/** Servers that keep locks, what they promise, and what can happen to them. */
export interface Place {
  readonly promises: Promises;
  readonly commandTimeout: number;
  /** How long the faults of the servers last at most, in parts of a ttl. Default: 1.5. */
  readonly longestFault?: number;
  /** The shortest and longest fault of the servers in ms, if a failover takes a fixed time. Overrides `longestFault`. */
  readonly faultDuration?: readonly [number, number];
  /** Default: true. */
  readonly hasShared?: boolean;
  /** Default: true. */
  readonly hasHandles?: boolean;
  readonly faults: Readonly<Record<string, ServerFault>>;
  link(): Promise<Link>;
  /** Resolves when the servers have answered. If that takes long, as on a busy machine, it explains the loss of a lock. */
  ask(): Promise<unknown>;
  /** Where sections write through the transaction of their lock. */
  readonly table?: SharedTable;
  /** What is left of the locks when everybody has gone. */
  leftovers(): Promise<readonly string[]>;
  stop(): Promise<void>;
}

export interface SharedTable {
  readonly name: string;
  /** Makes it, with a row of value 0 for each id. */
  create(ids: readonly string[]): Promise<void>;
  /** What is in it now, by id. */
  values(): Promise<ReadonlyMap<string, number>>;
  /** Every write that was committed, as the same transaction has noted it: in the table of the same name with `_log`. */
  log(): Promise<readonly Noted[]>;
}

export interface Noted {
  readonly section: string;
  readonly id: string;
  /** What it read; it wrote one more. */
  readonly value: number;
}
