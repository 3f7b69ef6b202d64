import type { BackendChoice } from '../../support/processes/backend-choice';

/** The configuration of a member, passed to its process as JSON. */
export interface Plan {
  readonly member: string;
  readonly seed: number;
  readonly backend: BackendChoice | BrokenChoice;
  /** The path of the file in which the member records its observations. */
  readonly history: string;
  readonly callers: number;
  readonly keys: readonly string[];
  /** The keys that are locked in both shared and exclusive mode. */
  readonly sharedKeys: readonly string[];
  /** How long a lock outlives a dead holder (`ttl`), and how long a store command may take (`commandTimeout`), in ms. */
  readonly ttl: number;
  readonly commandTimeout: number;
  /** Whether `acquire` and multi-key locks are available. False if critical sections write through the transaction of their lock. */
  readonly hasHandles: boolean;
  /** If set, critical sections write to this table through the transaction of their lock. */
  readonly table?: string | undefined;
  /** If set, the member uses the release of nestlock that is installed in this folder, instead of the sources. */
  readonly project?: string | undefined;
}

/** Deliberately broken backends, which the checker must detect. */
export type BrokenChoice = ['releases-unchecked' | 'restarts-tokens', { readonly url: string }];

/** An IPC message that controls a member. */
export type Order = { readonly order: 'block'; readonly ms: number } | { readonly order: 'end' };

/** The permits of the first shared key. The other shared keys have no limit. */
export const PERMITS = 3;
