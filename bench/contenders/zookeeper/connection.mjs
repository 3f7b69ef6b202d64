/** Empty, because the server counts the requests. */
export const commands = {};

/** Returns only the address, because each library opens its own session. */
export const connect = (address) => address;
