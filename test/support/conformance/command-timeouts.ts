// The `commandTimeout` values of the conformance tests.

/** For cases in which every request must get a reply, however busy the machine is. */
export const LONG_TIMEOUT = '60s';
/** The `commandTimeout` for cases that cut a working connection. These cases wait for the timeout to expire, but at most ten ttls. */
export const PARTITION_TIMEOUT = '20s';
/** The `commandTimeout` for cases in which the store never replies. It is short, because these cases only wait for it to expire. */
export const UNREACHABLE_TIMEOUT = '2s';
