import ms from 'ms';
import { visible } from '../core/runtime/visible';
import type { LockService } from '../core/lock-service';
import type { CliOptions } from './arguments';
import { jsonOf, labelOf, print, type Log } from './output';

export async function list(locks: LockService, { key, json }: CliOptions): Promise<number> {
  const rows: string[][] = [];
  for await (const lock of locks.list({ startsWith: key })) {
    if (json) {
      print(jsonOf(lock));
      continue;
    }

    const holders = lock.holders.length > 0 ? lock.holders : [undefined];
    for (const [i, holder] of holders.entries()) {
      const time = holder?.remainingTime === undefined ? '' : ms(Math.round(holder.remainingTime));
      const shownKey = i === 0 ? visible(lock.key) : '';
      const waiters = i === 0 ? String(lock.waiters) : '';
      rows.push([shownKey, visible(labelOf(holder)), time, waiters]);
    }
  }

  if (!json) printTable([['KEY', 'HOLDER', 'ENDS IN', 'WAITING'], ...rows]);
  return 0;
}

/** Prints the rows with aligned columns. */
function printTable(rows: readonly (readonly string[])[]): void {
  const widths = rows[0]!.map((_, column) => Math.max(...rows.map((row) => row[column]!.length)));
  for (const row of rows) {
    const cells = row.map((text, column) => text.padEnd(widths[column]!));
    print(cells.join('  ').trimEnd());
  }
}

export async function free(locks: LockService, { key }: CliOptions, log: Log): Promise<number> {
  const wasHeld = await locks.free(key);
  const shown = JSON.stringify(key);
  const advice = key.endsWith('…') ? '. "list" shows only the beginning of a long key: pass the whole key' : '';
  const text = wasHeld ? `ended the lock ${shown}. Its holder will be told` : `nobody held the lock ${shown}${advice}`;
  log('free', text, { wasHeld });
  return 0;
}

export async function forget(locks: LockService, { key }: CliOptions, log: Log): Promise<number> {
  const wasDone = await locks.forget(key);
  const shown = JSON.stringify(key);
  const text = wasDone ? `forgot that ${shown} was done. It can be done again` : `${shown} was not done before`;
  log('forget', text, { wasDone });
  return 0;
}
