/** SQLite runs in the process, so there are no commands to count. */
export const commands = {};

export const connect = (file) => file;
