import type { Connection } from '../database';
import { literal } from '../names';
import { NOW } from './sql';
import type { PostgresNames } from './table';

/** A setting of sessions that have checked the sequence. It ends with the session, and so with a crash or a failover. */
const CHECKED = 'nestlock.checked';

/** An expression that yields 'true' in those sessions. */
export const IS_CHECKED = `current_setting('${CHECKED}', true)`;

/** The sequence of the fencing tokens. A crash or a failover may have lost some of them. */
export class FenceSequence {
  /** Connections whose session has checked the sequence. A pooler may lead the next statement to another session. */
  readonly #checkedBy = new WeakSet<object>();

  constructor(private readonly names: PostgresNames) {}

  /** Sets the sequence to the server's clock if it is behind. Once for each session, outside transactions. */
  async check({ client, query }: Connection): Promise<void> {
    if (this.#checkedBy.has(client)) return;
    const { given, sequence, sequenceText } = this.names;
    const results = await query(
      `SELECT pg_advisory_xact_lock(hashtext(${literal(`${given}_fence`)})); ` +
        `SELECT setval(${sequenceText}, ${NOW})::text FROM ${sequence} WHERE last_value < ${NOW}; ` +
        `SELECT set_config('${CHECKED}', 'true', false), pg_backend_pid()::text AS session`,
    );
    const { processID } = client as { processID?: unknown };
    if (results.at(-1)!.rows[0]!['session'] === String(processID)) this.#checkedBy.add(client);
  }
}
