import { entryIdsOf, limitOf, micros } from '../../kit/lease/row';
import type { Share } from '../../kit/lease/statements';
import type { Database } from '../database/database';
import { literal } from '../database/names';
import { sql } from '../database/sql-template';
import { NOW, reportedBy } from './sql';
import { truncateLabel } from './table';

/**
 * Lifts the limit that MariaDB documents for the result of JSON_OBJECTAGG.
 * MySQL has no such limit, and ignores the comment.
 */
const UNLIMITED = '/*M! SET STATEMENT group_concat_max_len = 1073741824 FOR */';
const TEXT = 'VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin';

/**
 * Selects the entries at `path` in a JSON document. `permits` is negative for a waiter.
 * Before 10.6.9, MariaDB selects only scalars.
 */
const entriesIn = (json: string, path = '$.*'): string => sql`
  JSON_TABLE(${json}, '${path}' COLUMNS (
    n FOR ORDINALITY,
    ends BIGINT PATH '$[0]',
    permits BIGINT PATH '$[1]',
    id ${TEXT} PATH '$[2]',
    name ${TEXT} PATH '$[3]',
    mark BIGINT PATH '$[4]'
  )) e
`;

/**
 * Aggregates the selected entries into an object, or NULL if there are none.
 * Old servers select a JSON null as a string.
 */
const objectOf = (ends: string): string => sql`
  JSON_OBJECTAGG(
    id,
    JSON_REMOVE(
      JSON_ARRAY(${ends}, permits, id, NULLIF(name, 'null'), mark),
      IF(mark IS NULL, '$[4]', '$[5]') -- removes an empty fifth value. There is no sixth
    )
  )
`;

/** The statements for the shared holders in a row's column `shared`. */
export class MysqlShared {
  constructor(protected readonly names: { readonly table: string }) {}

  /**
   * Reports the outcome like `MysqlLease.take`.
   * No assignment changes `admits`: it ignores the claims' own entries, and `holder` comes first.
   */
  async share(database: Database, { row, claims, yields, needed, limit, fences }: Share): Promise<bigint | undefined> {
    const entries = claims.map((claim) => {
      const values = [limitOf(claim), literal(claim.holder), literal(truncateLabel(claim.label))];
      return `JSON_ARRAY(${NOW} + ${micros(claim.ttl)}, ${values.join(', ')})`;
    });

    const ownIds = entryIdsOf(claims).map(literal).join(', ');
    const isOther = sql`
      GREATEST(ends, COALESCE(mark, 0)) > ${NOW} -- has not expired
      AND id NOT IN (${ownIds}) -- is not an earlier entry of these claims, which a retry would count twice
    `;
    const ignoreMarks = yields ? '' : ' AND permits > 0';
    // A mark that is not ignored counts as a negative limit.
    const admits = sql`
      (holder IS NULL OR expires_at <= ${NOW}) -- there is no exclusive holder, or its lease has expired
      AND (
        SELECT COUNT(*) + ${needed} <= LEAST(${limit}, COALESCE(MIN(permits), ${limit})) -- the smallest limit applies
        FROM ${entriesIn('shared')}
        WHERE ${isOther}${ignoreMarks}
      )
    `;

    const all = `JSON_MERGE_PRESERVE(JSON_ARRAY(${entries.join(', ')}), COALESCE(JSON_EXTRACT(shared, '$.*'), '[]'))`;
    const shared = sql`
      SELECT ${objectOf('ends')}
      FROM ${entriesIn(all, '$[*]')}
      WHERE n <= ${claims.length} OR ${isOther} -- the new entries, which come first, and those of other claims
    `;

    const own = claims.map(({ holder }, i) => `${literal(holder)}, ${entries[i]}`);
    const longestTtl = claims.reduce((longest, { ttl }) => Math.max(longest, ttl), 0);
    const end = `${NOW} + ${micros(longestTtl)}`;
    const label = literal(truncateLabel(claims[0]!.label));

    const [result] = await database.query(sql`
      ${UNLIMITED}
      INSERT INTO ${this.names.table} (\`key\`, shared, label, fence, expires_at, used_at)
      VALUES (
        ${literal(row)},
        JSON_OBJECT(${own.join(', ')}),
        ${label},
        LAST_INSERT_ID(${NOW} + ${fences - 1}),
        ${end},
        ${NOW}
      )
      ON DUPLICATE KEY UPDATE -- runs under the row lock, and keeps each value unless the row admits the claims
        holder = IF(${admits}, NULL, holder), -- an expired exclusive holder can no longer renew or release
        label = IF(${admits}, ${label}, label),
        fence = IF(
          ${admits},
          LAST_INSERT_ID(GREATEST(fence + 1, ${NOW}) + ${fences - 1}), -- tokens increase even if the clock was set back
          fence + LAST_INSERT_ID(0) -- clears the insert id from VALUES, which would report a grant
        ),
        shared = IF(${admits}, (${shared}), shared),
        expires_at = IF(${admits}, GREATEST(expires_at, ${end}), expires_at) -- held until the last shared lease ends
    `);
    const lastToken = reportedBy(result!);
    return lastToken && lastToken - BigInt(fences - 1);
  }

  async amend(database: Database, row: string, ids: readonly string[], ttl?: number): Promise<boolean> {
    const isListed = `id IN (${ids.map(literal).join(', ')})`;
    const ends = ttl === undefined ? 'ends' : `IF(${isListed}, GREATEST(ends, ${NOW} + ${micros(ttl)}), ends)`;
    const isKept = ttl === undefined ? `NOT (${isListed})` : 'TRUE';
    const kept = `${entriesIn('shared')} WHERE ${isKept}`;

    const update = sql`
      ${UNLIMITED}
      UPDATE ${this.names.table} SET
        used_at = ${NOW},
        expires_at = IF(
          holder IS NULL,
          (SELECT COALESCE(MAX(${ends}), 0) FROM ${kept} AND permits > 0), -- when the last shared lease ends
          expires_at -- the expiry of an exclusive holder must stay unchanged
        ),
        shared = (SELECT ${objectOf(ends)} FROM ${kept})
      WHERE \`key\` = ${literal(row)}
        -- Changes nothing unless the row still has every listed entry, so that a lost lease is not reported as held.
        AND (SELECT COUNT(*) FROM ${entriesIn('shared')} WHERE ${isListed}) = ${ids.length}
    `;
    const [result] = await database.query(update, { isUrgent: ttl !== undefined });
    return result!.count > 0;
  }
}
