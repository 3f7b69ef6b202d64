import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { isStale } from '../../../../lib/backends/sql/database/failures';
import type { SqlSettings } from '../../../../lib/backends/sql/database/options';
import { PooledDatabase } from '../../../../lib/backends/sql/database/pooled-database';
import { MysqlPools } from '../../../../lib/backends/sql/mysql/pool';
import { FakeClock } from '../../../../lib/testing';
import { DATABASES } from '../databases';
import { closeLater, useDatabase } from '../support';

const COMMAND_TIMEOUT = 120_000;
const on = useDatabase(DATABASES[1]!);

function open() {
  const clock = new FakeClock();
  const settings = { pool: on().pool(1).pool, commandTimeout: COMMAND_TIMEOUT } as SqlSettings<object>;
  const database = new PooledDatabase(new MysqlPools(settings), settings, new Timeouts(clock));
  closeLater(() => database.close());
  return { clock, database };
}

it('the statements of a MySQL batch do not share one timeout', async () => {
  const { clock, database } = open();
  const batch = database.sequence(async ({ query }) => {
    for (let i = 0; i < 4; i++) await Promise.all([query('SELECT 1'), clock.advance(0.4 * COMMAND_TIMEOUT)]);
    return 'finished';
  });
  await expect(batch).resolves.toBe('finished');
});

it('a statement of a batch that is not answered times out', async () => {
  const { clock, database } = open();
  const batch = database.sequence(({ query }) =>
    Promise.all([query('SELECT SLEEP(60)'), clock.advance(2 * COMMAND_TIMEOUT)]),
  );
  await expect(batch).rejects.toThrow('no answer');
});

it('a later statement of a batch leaves half of the time for a retry on a new connection', async () => {
  const { clock, database } = open();
  const batch = database.sequence(async ({ query }) => {
    await query('SELECT 1');
    await Promise.all([query('SELECT SLEEP(60)'), clock.advance(0.6 * COMMAND_TIMEOUT)]);
  });

  const error: unknown = await batch.catch((reason: unknown) => reason);
  expect(String(error)).toContain(`no answer within ${COMMAND_TIMEOUT / 2} ms`);
  expect(isStale(error)).toBe(true);
});
