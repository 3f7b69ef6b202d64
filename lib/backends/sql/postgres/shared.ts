import { entryIdsOf, limitOf, micros } from '../../kit/lease/row';
import type { Share } from '../../kit/lease/statements';
import type { Database } from '../database/database';
import { sql } from '../database/sql-template';
import { ASYNC_COMMIT, BEGUN_AT, LIMIT_WAIT, NOW, notifyIf, textOf } from './sql';

/**
 * The latest expiry of the holders among the aggregated entries. The second value of an entry is negative for a waiter.
 */
const LAST_END = "coalesce(max((entry->>0)::numeric) FILTER (WHERE entry->1 > '0'), 0)";

/**
 * The statements for the shared holders in a row's column `shared`.
 * Lists are passed as JSON, so that the statements can be prepared.
 */
export class PostgresShared {
  constructor(protected readonly names: { readonly table: string }) {}

  /** Checks the condition before the upsert too, because an upsert would lock even a row that refuses the claims. */
  async share(database: Database, { row, claims, yields, needed, limit, fences }: Share): Promise<bigint | undefined> {
    const { table } = this.names;
    const others = sql`
      SELECT * FROM jsonb_each(l.shared) AS e (id, entry)
      WHERE greatest(entry->0, entry->3) > to_jsonb(${BEGUN_AT}) -- has not expired
        AND $3::jsonb->id IS NULL -- is not an earlier entry of these claims, which a retry would count twice
    `;
    const own = sql`
      SELECT id, jsonb_set(entry, '{0}', to_jsonb(${NOW} + (entry->>0)::bigint)) -- turns the ttl into an expiry
      FROM jsonb_each($3::jsonb) AS e (id, entry)
      WHERE entry <> 'null' -- null stands for a mark that is only removed
    `;
    const entries = (list: string): string =>
      `SELECT jsonb_object_agg(id, entry), ${LAST_END} FROM (${list}) AS e (id, entry)`;
    const allEntries = entries(`${others} UNION ALL ${own}`);

    // A mark that is not ignored counts as a negative limit.
    const admits = sql`
      (l.holder IS NULL OR l.expires_at <= ${BEGUN_AT}) -- there is no exclusive holder, or its lease has expired
      AND (
        SELECT count(*) + $4::bigint <= least($5::numeric, min((entry->>1)::numeric)) -- the smallest limit applies
        FROM (${others}) AS others
        WHERE $6::boolean OR entry->1 > '0' -- marks count only if the claims yield
      )
    `;

    const changes = Object.fromEntries<unknown>(entryIdsOf(claims).map((id) => [id, null]));
    for (const claim of claims) changes[claim.holder] = [micros(claim.ttl), limitOf(claim), claim.label];
    const values = [
      row, // $2
      JSON.stringify(changes), // $3
      String(needed), // $4
      String(limit), // $5
      String(yields), // $6
      String(fences - 1), // $7
      claims[0]!.label, // $8
    ];

    const upsert = sql`
      INSERT INTO ${table} AS l (key, shared, expires_at, fence, label, used_at)
      SELECT $2, own.*, ${NOW} + $7::bigint, $8, ${NOW}
      FROM (${entries(own)}) AS own
      WHERE NOT EXISTS (SELECT FROM ${table} AS l WHERE key = $2 AND NOT (${admits})) -- locks nothing
        AND ${LIMIT_WAIT}
      ON CONFLICT (key) DO UPDATE SET
        (shared, expires_at) = (${allEntries}), -- the row is held until its last shared lease ends
        holder = NULL, -- an expired exclusive holder can no longer renew or release
        fence = greatest(l.fence + 1, ${NOW}) + $7::bigint, -- tokens increase even if the clock was set back
        label = $8,
        used_at = ${NOW}
      -- Checked again under the row lock, because another process may have changed the row since the check above.
      WHERE ${admits}
      RETURNING fence::text AS fence
    `;
    const [result] = await database.query(upsert, { values });

    const [taken] = result!.rows;
    return taken && BigInt(textOf(taken['fence'])) - BigInt(fences - 1);
  }

  /** Commits a removal asynchronously, because the other holders wait for the row until the commit has ended. */
  async amend(database: Database, row: string, ids: readonly string[], ttl?: number): Promise<boolean> {
    const extended = `jsonb_set(entry, '{0}', greatest(entry->0, to_jsonb(${NOW} + $4::bigint)))`;
    const entries = sql`
      SELECT id, CASE WHEN $3::jsonb->id IS NULL THEN entry ELSE ${extended} END
      FROM jsonb_each(l.shared) AS e (id, entry)
      WHERE $3::jsonb->id IS NULL OR $4::bigint IS NOT NULL -- without a ttl, the listed entries are removed
    `;
    // The expiry of an exclusive holder must stay unchanged.
    const expiry = `CASE WHEN l.holder IS NULL THEN ${LAST_END} ELSE l.expires_at END`;

    const update = sql`
      UPDATE ${this.names.table} AS l SET
        used_at = ${NOW},
        (shared, expires_at) = (SELECT jsonb_object_agg(id, entry), ${expiry} FROM (${entries}) AS e (id, entry))
      WHERE key = $2
        -- Changes nothing unless the row still has every listed entry, so that a lost lease is not reported as held.
        AND jsonb_exists_all(l.shared, ARRAY(SELECT jsonb_object_keys($3::jsonb)))
        AND ${LIMIT_WAIT}
      RETURNING
        CASE WHEN $4::bigint IS NULL THEN ${ASYNC_COMMIT} END AS async,
        ${notifyIf('awaited AND holder IS NULL AND $4::bigint IS NULL', 'key')}
    `;

    const listed = Object.fromEntries(ids.map((id) => [id, 1]));
    const duration = ttl === undefined ? null : String(micros(ttl));
    const values = [row, JSON.stringify(listed), duration];
    const [result] = await database.query(update, { values, isUrgent: ttl !== undefined });
    return result!.rows.length > 0;
  }
}
