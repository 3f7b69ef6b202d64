import mysql from 'mysql2/promise';
import { Connection } from 'mysql2';

/** The number of calls to the driver, by method. A call with several statements counts once. */
export const commands = { query: 0, execute: 0 };

const connection = Object.getPrototypeOf(Connection.prototype); // pooled connections share this prototype

for (const name of Object.keys(commands)) {
  const send = connection[name];
  connection[name] = function (...args) {
    commands[name]++;
    return send.apply(this, args);
  };
}

/** Creates a pool with default options. */
export const connect = (url) => mysql.createPool(url);
