import { now } from '../clock.mjs';
import { strategies } from '../contenders/sql.mjs';
import { number } from '../report.mjs';
import { sum } from '../statistics.mjs';

/** The maximum number of extra round trips for locking a new key, compared with a key that was locked before, by strategy. */
const EXTRA = { transaction: 2, lease: 0, optimistic: 2 };

/** Counts the round trips of an uncontended SQL lock, on new keys and on a key that was locked before. */
export async function roundTrips(bench) {
  const rows = [];
  for (const strategy of strategies) {
    const pool = bench.workers(`nestlock ${strategy}`);
    await pool.call('cycle', { keys: [], until: 0 }); // starts the application
    const count = async (newKeys) => {
      const cycle = () => pool.call('cycle', { keys: ['bench:used'], newKeys, until: now() + bench.plan.roundMs });
      // An unmeasured first run connects, prepares the statements and inserts the row of the reused key.
      await cycle();
      const [{ commands, cycles }] = await cycle();
      return Math.round((sum(Object.values(commands)) / cycles) * 10) / 10; // rounding hides rare background statements
    };
    const [onNew, onUsed] = [await count(true), await count(false)];
    pool.stop();
    rows.push({
      title: `Round trips per lock on a new key, ${strategy}`,
      nestlock: number(onNew),
      against: `used key ${number(onUsed)}`,
      result: `${number(onNew - onUsed)} more`,
      goal: `≤ ${EXTRA[strategy]} more`,
      met: onNew <= onUsed + EXTRA[strategy],
    });
  }
  return { rows };
}
