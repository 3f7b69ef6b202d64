/** The memory backend has no connection, and no commands to count. */
export const commands = {};

export const connect = () => undefined;
