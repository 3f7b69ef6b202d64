import { judged, number } from '../report.mjs';
import { ratioOf } from '../rounds.mjs';
import { contended, poolsOf } from './measure-contention.mjs';
import { figuresTable, problemsOf } from './hot-key.mjs';

const contenders = ['nestlock transaction', 'pooled lock-row', 'pooled data-row'].map((library) => ({ library }));

/**
 * Runs critical sections that read and write a row through the lock's transaction, from 4 processes with 25 callers each.
 * The goal is the minimum ratio of nestlock's rate to the rate of the handwritten contender `lock-row`, which runs the same critical
 * section. The contender `data-row` locks and reads the row in one statement, and is shown without a goal.
 */
export async function hotRow(bench, { title, goal }) {
  const { rounds, roundMs } = bench.plan.hotRow;
  const pools = poolsOf(bench, contenders, 4);
  const shape = { waiters: 25, bursts: true, increments: true, rounds };
  const figures = await contended(
    { ...bench, plan: { ...bench.plan, roundMs, patienceMs: 30_000 } },
    { contenders, pools, ...shape },
  );
  for (const pool of pools.values()) pool.stop();
  const [nestlock, lockRow, dataRow] = figures;
  const ratioTo = (rival) => ratioOf(nestlock.rounds, rival.rounds);
  const rowOf = (rival) => ({
    title,
    nestlock: `${number(nestlock.rate)}/s`,
    against: `${rival.library} ${number(rival.rate)}/s`,
    result: `${number(ratioTo(rival))} ×`,
  });
  return {
    rows: [{ ...rowOf(lockRow), ...judged(ratioTo(lockRow), '≥', goal) }, rowOf(dataRow)],
    tables: [figuresTable(title, figures)],
    problems: problemsOf(figures),
  };
}
