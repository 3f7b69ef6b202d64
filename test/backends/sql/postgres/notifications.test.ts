import { PostgresListener } from '../../../../lib/backends/sql/postgres/listener';
import type { Database } from '../../../../lib/backends/sql/database/database';
import type { SqlSettings } from '../../../../lib/backends/sql/database/options';
import { PooledDatabase } from '../../../../lib/backends/sql/database/pooled-database';
import { PostgresPools } from '../../../../lib/backends/sql/postgres/pool';
import { RowQueue } from '../../../../lib/backends/kit/lease/row-queue';
import type { LeaseContext } from '../../../../lib/backends/kit/lease/statements';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { FakeClock } from '../../../../lib/testing';
import { until } from '../../../support/servers/until';
import { DATABASES } from '../databases';
import { useDatabase } from '../support';

const COMMAND_TIMEOUT = 2_000;
/** How long the LISTEN connection stays open after the last waiter has stopped waiting, in ms. */
const LINGER = 2_000;

/** The clock is frozen, so only a notification or the loss of the connection can make a waiter retry. */
describe('PostgreSQL: the connection that listens for notifications', () => {
  const on = useDatabase(DATABASES[0]!);

  const listening = (): Promise<unknown[]> => on().ids(`${DATABASES[0]!.sessions} AND query LIKE 'LISTEN%'`);

  async function scene(play: (scene: Scenario) => Promise<void>, change?: Change): Promise<void> {
    const clock = new FakeClock();
    const { pool } = on().pool(4);
    const settings = { pool, commandTimeout: COMMAND_TIMEOUT } as SqlSettings<object>;
    const timeouts = new Timeouts(clock);
    const database = new PooledDatabase(new PostgresPools(settings), settings, timeouts);
    change?.(database, clock);
    const wakeups = new PostgresListener(database, clock, timeouts, COMMAND_TIMEOUT);
    try {
      await play(new Scenario(clock, wakeups));
    } finally {
      await wakeups.close();
      await database.close();
    }
  }

  it('makes waiters ask again at once when it is lost', () =>
    scene(async ({ wakeups, wait }) => {
      const waiter = wait();
      await until('that messages arrive', () => wakeups.hasNotifications && waiter.isQuiet());
      const asked = waiter.asked;
      await on().kill(...(await listening()));
      await until('another question', () => waiter.asked > asked);
      expect(wakeups.hasNotifications).toBe(false);
      waiter.leave();
    }));

  it('goes back to the pool some time after the last waiter has left, unless another one comes', () =>
    scene(async ({ clock, wakeups, wait }) => {
      const waiter = wait();
      await until('that messages arrive', () => wakeups.hasNotifications);
      const connection = await listening();
      expect(connection).toHaveLength(1);
      waiter.leave();
      await clock.advance(LINGER - 1);
      const another = wait();
      await clock.advance(LINGER);
      expect(await listening()).toEqual(connection);
      another.leave();
      await clock.advance(LINGER);
      await until('nobody who listens', async () => (await listening()).length === 0);
    }));

  it.each(['connect', 'query'] as const)('is not taken for deaf after the process was blocked: %s', async (step) => {
    const emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue();
    await scene(
      async ({ wakeups, wait }) => {
        const waiter = wait();
        await until('that messages arrive', () => wakeups.hasNotifications);
        expect(emitWarning).not.toHaveBeenCalled();
        waiter.leave();
      },
      (database, clock) => {
        const go = database[step].bind(database) as (what?: unknown) => Promise<never>;
        database[step] = async (what?: unknown) => {
          clock.stall(2 * COMMAND_TIMEOUT); // simulates a blocked event loop: the overdue timeout fires before the reply arrives
          await clock.advance(0);
          return go(what);
        };
      },
    );
    emitWarning.mockRestore();
  });

  it.each([
    ['stalls during the first test', 0, () => new Promise<never>(() => undefined)],
    ['loses one notification after others have arrived', 1, async () => undefined],
  ])('does not suspect a pooler if the server %s', async (_, failing, answer) => {
    const emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue();
    let sent = 0;
    await scene(
      async ({ clock, wakeups, wait }) => {
        const waiter = wait();
        if (failing > 0)
          await until('the first test', () => wakeups.hasNotifications).then(() => clock.advance(10_000));
        await until('the failing test', () => sent > failing);
        await clock.advance(COMMAND_TIMEOUT);
        await until('its timeout', () => !wakeups.namesWaiters);
        waiter.leave();
      },
      (database) => {
        const query = database.query.bind(database);
        database.query = (...args) => (sent++ === failing ? (answer() as never) : query(...args));
      },
    );
    expect(emitWarning).not.toHaveBeenCalled();
    emitWarning.mockRestore();
  });
});

/** Modifies the database before the listener uses it. */
type Change = (database: Database, clock: FakeClock) => void;

class Scenario {
  constructor(
    readonly clock: FakeClock,
    readonly wakeups: PostgresListener,
  ) {}

  /** Adds a waiter for a lock that stays held for a long time. */
  readonly wait = (): { readonly asked: number; isQuiet(): boolean; leave(): void } => {
    const context = { clock: this.clock, wakeups: this.wakeups } as Partial<LeaseContext> as LeaseContext;
    const queue = new RowQueue('row', context, () => undefined);
    let asked = 0;
    let before = 0;
    const waiter = {
      tryAcquire: async () => {
        asked++;
        return 3_600_000;
      },
    };
    queue.join(waiter);
    return {
      get asked() {
        return asked;
      },
      /** Returns whether the waiter has made no attempt since the previous call. */
      isQuiet: () => before === (before = asked),
      leave: () => queue.leave(waiter),
    };
  };
}
