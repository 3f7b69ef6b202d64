import * as mysql2 from 'mysql2';
import { Client } from 'pg';

type Send = (this: unknown, ...statement: unknown[]) => unknown;

/** For how long a statement that was sent has to get to its server, in ms. */
const ON_ITS_WAY = 50;

/** Has this process die right after it has sent so many statements through pg or mysql2, on whichever connection. */
export function killAfterStatements(statement: number): void {
  let count = 0;
  const deadly = (send: Send): Send =>
    function (...args) {
      if (++count !== statement) return Reflect.apply(send, this, args);
      Reflect.apply(send, this, args);
      for (const end = performance.now() + ON_ITS_WAY; performance.now() < end;); // no answer is read
      process.kill(process.pid, 'SIGKILL');
      return undefined;
    };
  const { prototype: connection } = (mysql2 as unknown as { Connection: { prototype: { addCommand: Send } } })
    .Connection;
  connection.addCommand = deadly(connection.addCommand);
  const pg = Client.prototype as unknown as { query: Send };
  pg.query = deadly(pg.query);
}
