// Renews many leases with one UPDATE. MySQL reports only the number of changed rows. If that number is too low:
//
// 1. One SELECT drops the leases that were released or lost, which can be many during a burst.
// 2. A bisection finds the rows that the UPDATE has skipped because another transaction had locked them.
import { micros } from '../../kit/lease/row';
import type { Renewal } from '../../kit/lease/statements';
import type { RowClaim } from '../../kit/row-names';
import type { Database } from '../database/database';
import { sql } from '../database/sql-template';
import { derivedTable, holderColumns, joinByKey, limitTo, unlockedRows } from './row-lists';
import { NOW, pathOf, textOf } from './sql';

/** The second value of an entry in `shared` is positive for a shared holder, and negative for a waiter. */
const IS_HELD = `l.holder = v.h OR JSON_EXTRACT(l.shared, ${pathOf('v.h', '[1]')}) > 0`;

export class MysqlRenewal {
  constructor(
    private readonly database: Database,
    private readonly names: { readonly table: string },
  ) {}

  async renew(claims: readonly RowClaim[]): Promise<Renewal> {
    const count = await this.#extend(claims);
    if (count === claims.length) return { renewed: holdersOf(claims), unknown: holdersOf([]) };

    const held = await this.#findHeld(claims);
    const areAllHeld = held.length === claims.length;
    const renewed = await (areAllHeld ? this.#renewHalves(held) : this.#renewUnlocked(held));
    const skipped = held.filter((claim) => !renewed.includes(claim));
    return { renewed: holdersOf(renewed), unknown: holdersOf(skipped) };
  }

  /** Renews the claims whose rows no other transaction has locked, and resolves with those claims. */
  async #renewUnlocked(claims: readonly RowClaim[]): Promise<readonly RowClaim[]> {
    if (claims.length === 0) return [];

    const count = await this.#extend(claims);
    if (count === claims.length) return claims;
    return count === 0 ? [] : this.#renewHalves(claims);
  }

  async #renewHalves(claims: readonly RowClaim[]): Promise<readonly RowClaim[]> {
    if (claims.length === 1) return [];

    const middle = Math.ceil(claims.length / 2);
    const halves = [claims.slice(0, middle), claims.slice(middle)];
    const renewed = await Promise.all(halves.map((half) => this.#renewUnlocked(half)));
    return renewed.flat();
  }

  /** Resolves with the number of extended leases. Skips locked rows. */
  async #extend(claims: readonly RowClaim[]): Promise<number> {
    const update = sql`
      UPDATE ${unlockedRows(this.names.table, claims.map(columnsOf))} SET
        -- detach() or another shared holder may have set a later expiry.
        l.expires_at = GREATEST(l.expires_at, ${NOW} + v.ttl),
        l.shared = CASE
          WHEN l.holder = v.h THEN l.shared
          ELSE JSON_SET(l.shared, ${pathOf('v.h', '[0]')}, ${NOW} + v.ttl)
        END,
        l.used_at = ${NOW}
      WHERE ${IS_HELD} -- a holder that the row no longer names has lost its lease
    `;
    const [result] = await this.database.query(update, { isUrgent: true });
    return result!.count;
  }

  /** Resolves with the claims whose rows still name their holders. */
  async #findHeld(claims: readonly RowClaim[]): Promise<readonly RowClaim[]> {
    const select = sql`
      SELECT v.h AS holder
      FROM ${derivedTable(claims.map(holderColumns))} ${joinByKey(this.names.table, 'l')}
      WHERE ${IS_HELD}
      ${limitTo(claims)}
    `;
    const [result] = await this.database.query(select, { isUrgent: true });
    const holders = new Set(result!.rows.map(({ holder }) => textOf(holder)));
    return claims.filter(({ holder }) => holders.has(holder));
  }
}

function columnsOf(claim: RowClaim): string {
  return `${holderColumns(claim)}, ${micros(claim.ttl)} AS ttl`;
}

function holdersOf(claims: readonly RowClaim[]): ReadonlySet<string> {
  return new Set(claims.map(({ holder }) => holder));
}
