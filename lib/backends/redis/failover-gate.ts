/**
 * The part of the option `grace` that the lock protocol uses. `Membership` in `failover/` implements and documents it.
 */
export interface FailoverGate {
  readonly isPrimary: boolean;
  readonly blockReason: string | undefined;
  readonly error: unknown;
  admits(operation: string, now: number): boolean;
  rejoin(): void;
  warnOfShards(): void;
}
