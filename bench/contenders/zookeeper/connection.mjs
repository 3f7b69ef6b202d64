/** The client-side command counters. Always empty, because the benchmark reads the request count from the ZooKeeper server. */
export const commands = {};

/** Returns the address without connecting, because each library opens its own ZooKeeper session. */
export const connect = (address) => address;
