// The `commandTimeout` values of the conformance tests.

/** For cases in which every request must get a reply, however busy the machine is. */
export const LONG_TIMEOUT = '60s';
/** For connections that work at first and are then cut. Cases wait for this timeout to expire, but for no more than ten ttls. */
export const PARTITION_TIMEOUT = '20s';
/** For a store that never replies. Cases only wait for this timeout to expire. */
export const UNREACHABLE_TIMEOUT = '2s';
