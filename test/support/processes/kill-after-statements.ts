import * as mysql2 from 'mysql2';
import { Client } from 'pg';

type Send = (this: unknown, ...statement: unknown[]) => unknown;

/** The time allowed for a sent statement to reach the server, in ms. */
const DELIVERY_TIME = 50;

/** Kills this process right after it has sent the given number of statements through pg or mysql2, counted across connections. */
export function killAfterStatements(statement: number): void {
  let count = 0;
  const withKill = (send: Send): Send =>
    function (...args) {
      if (++count !== statement) return Reflect.apply(send, this, args);
      Reflect.apply(send, this, args);
      for (const end = performance.now() + DELIVERY_TIME; performance.now() < end;); // busy-waits, so no reply is read
      process.kill(process.pid, 'SIGKILL');
      return undefined;
    };
  const { prototype: connection } = (mysql2 as unknown as { Connection: { prototype: { addCommand: Send } } })
    .Connection;
  connection.addCommand = withKill(connection.addCommand);
  const pg = Client.prototype as unknown as { query: Send };
  pg.query = withKill(pg.query);
}
