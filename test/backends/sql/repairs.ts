import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';

/** Returns the statements at the end of a message. */
export function repairIn(message: string): string {
  const [, repair] = / run: (.*ALTER TABLE.*;)$/m.exec(message) ?? [];
  if (repair === undefined) throw new Error(`Expected a message that ends with a repair, got: ${message}`);
  return repair;
}

/** Runs several statements on one new connection, as an operator's client does. */
export async function runScript(url: string, script: string): Promise<void> {
  if (url.startsWith('mysql')) {
    const connection = await createConnection({ uri: url, multipleStatements: true });
    await connection.query(script).finally(() => connection.end());
    return;
  }

  const client = new Client(url);
  await client.connect();
  await client.query(script).finally(() => client.end());
}
