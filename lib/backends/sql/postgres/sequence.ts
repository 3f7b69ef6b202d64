import type { Connection } from '../database/database';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import { NOW } from './sql';
import type { PostgresNames } from './table';

/**
 * A session variable, set once the session has checked that the fencing sequence is not behind the clock.
 * A crash or failover ends all sessions, so the check then runs again.
 */
const CHECKED = 'nestlock.checked';

/** A SQL expression that yields 'true' if `FenceSequence.check` has run in this session. */
export const IS_CHECKED = `current_setting('${CHECKED}', true)`;

/** The sequence that generates fencing tokens. A crash or failover may have set it back. */
export class FenceSequence {
  /** The connections on which `check` has run. Excludes connections through a pooler, whose session may change. */
  readonly #checkedBy = new WeakSet<object>();

  constructor(private readonly names: PostgresNames) {}

  /** Returns whether `check` has found that the connection has a session of its own, without a pooler in between. */
  keepsSession({ client }: Connection): boolean {
    return this.#checkedBy.has(client);
  }

  /**
   * Advances the sequence to the server's clock if it is behind. Runs once per session. Call it outside transactions.
   */
  async check({ client, query }: Connection): Promise<void> {
    if (this.#checkedBy.has(client)) return;

    const { given, sequence, sequenceText } = this.names;
    const lockName = literal(`${given}_fence`);
    const results = await query(sql`
      -- One session at a time: otherwise a delayed setval() could set the sequence back after another has advanced it.
      SELECT pg_advisory_xact_lock(hashtext(${lockName}));
      SELECT setval(${sequenceText}, ${NOW})::text FROM ${sequence} WHERE last_value < ${NOW}; -- only if it is behind
      SELECT set_config('${CHECKED}', 'true', false), pg_backend_pid()::text AS session
    `);

    const { processID } = client as { processID?: unknown };
    const hasOwnSession = results.at(-1)!.rows[0]!['session'] === String(processID);
    if (hasOwnSession) this.#checkedBy.add(client);
  }
}
