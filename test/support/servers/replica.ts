import type { TcpProxy } from './proxy';

/** A database primary with one standby. */
export interface ReplicaPair<Primary, Standby> {
  readonly primary: Primary;
  readonly standby: Standby;
  /**
   * The proxy between the primary and the standby. With synchronous replication, buffering its traffic in both directions with
   * `link.hold('both')` blocks every commit until `link.restore()`.
   */
  readonly link: TcpProxy;
  /** Waits until the standby has applied everything that the primary has committed. */
  replicated(): Promise<void>;
  /** Makes the standby a writable primary, which has no standby of its own. Does not stop the old primary. */
  promote(): Promise<void>;
  stop(): Promise<void>;
}
