import { now } from '../clock.mjs';
import { number } from '../report.mjs';
import { median, percentile, sum } from '../statistics.mjs';

/**
 * Free locks, taken and given back: as many loops as there are keys.
 *
 * @param row - `own` is nestlock, `against` is what it has to match, `rivals` are libraries to look at as well; with `isSide`
 *   nestlock is one of those
 */
export async function uncontended(bench, { title, keys, goal, own = 'nestlock', against, rivals = [], isSide }) {
  const figures = await allInTurn(bench, { base: against.library, own: [own], rivals, keys, isSide });
  const { [against.library]: base, [own]: nestlock } = figures;
  return {
    rows: [rateRow(title, nestlock, nestlock.ratio, `${against.name} ${number(base.rate)}/s`, goal)],
    tables: [figuresTable(title, figures, against.name)],
  };
}

/** One free lock after the other, also with the release not awaited, against the fastest rival and the bare commands. */
export async function freeLock(bench, { title, rivals, goal, unconfirmedGoal, fileGoal, cpuGoal }) {
  const own = ['nestlock', 'nestlock-unconfirmed', 'nestlock-sqlite'];
  const figures = await allInTurn(bench, { base: 'bare', own, rivals, keys: 1 });
  const { bare, nestlock, 'nestlock-unconfirmed': unconfirmed, 'nestlock-sqlite': file } = figures;
  const fastest = rivals.reduce((best, rival) => (figures[rival].ratio > figures[best].ratio ? rival : best));
  const rival = `${fastest} ${number(figures[fastest].rate)}/s`;
  const ratioOf = ({ ratio }) => ratio / figures[fastest].ratio;
  const cpu = nestlock.cpu / bare.cpu;
  return {
    rows: [
      rateRow(title, nestlock, ratioOf(nestlock), rival, goal),
      rateRow(`${title}, release not awaited`, unconfirmed, ratioOf(unconfirmed), rival, unconfirmedGoal),
      rateRow(`${title}, in a file`, file, ratioOf(file), rival, fileGoal),
      {
        title: `${title}: CPU of the client`,
        nestlock: `${number(nestlock.cpu)} µs`,
        against: `bare commands ${number(bare.cpu)} µs`,
        result: `${number(cpu)} ×`,
        goal: `≤ ${number(cpuGoal)} ×`,
        met: cpu <= cpuGoal,
      },
    ],
    tables: [figuresTable(title, figures, 'bare commands')],
  };
}

/**
 * Locks a new key in each cycle, and counts the requests. The goal refers to the first of the `rivals`; the others get a row
 * without a goal. All contenders alternate in the same rounds.
 */
export async function newKeyLock(bench, { title, rivals, goal, requestGoal }) {
  const [base] = rivals;
  const libraries = [...rivals, 'nestlock'];
  const figures = await inTurn(bench, { libraries, base, ...bench.plan.pairs, keys: 1, newKeys: true });
  const { nestlock } = figures;
  const rowOf = (rival) => {
    const { rate, ratio } = figures[rival];
    return rateRow(title, nestlock, nestlock.ratio / ratio, `${rival} ${number(rate)}/s`, rival === base && goal);
  };
  const requestRow = {
    title: `${title}: requests`,
    nestlock: number(nestlock.requests),
    against: `${base} ${number(figures[base].requests)}`,
    result: `${number(nestlock.requests)} requests`,
    goal: `≤ ${number(requestGoal)}`,
    met: nestlock.requests <= requestGoal,
  };
  const { head, body } = figuresTable(title, figures, base);
  const withRequests = (cells) => [...cells, number(figures[cells[0]].requests)];
  return {
    rows: [...rivals.map(rowOf), requestRow],
    tables: [{ title, head: [...head, 'requests per cycle'], body: body.map(withRequests) }],
  };
}

const rateRow = (title, { rate }, ratio, against, goal) => ({
  title,
  nestlock: `${number(rate)}/s`,
  against,
  result: `${number(ratio)} ×`,
  ...(goal && { goal: `≥ ${number(goal)} ×`, met: ratio >= goal }),
});

const figuresTable = (title, figures, base) => ({
  title,
  head: ['library', 'cycles per second', `ratio to ${base}`, 'middle half of the ratios', 'CPU of the client, µs'],
  body: Object.entries(figures).map(([library, { rate, ratio, quarters, cpu }]) => [
    library,
    number(rate),
    number(ratio),
    quarters.map(number).join(' to '),
    number(cpu),
  ]),
});

/** First the rivals and then nestlock, each in turn with the base: among many, a process gets cold between its rounds. */
async function allInTurn(bench, { base, own, rivals, keys, isSide }) {
  const { pairs, rivalRounds } = bench.plan;
  const others = rivals.length > 0 ? [base, ...rivals] : [];
  return {
    ...(await inTurn(bench, { libraries: others, ...rivalRounds, base, keys })),
    ...(await inTurn(bench, { libraries: [base, ...own], ...(isSide ? rivalRounds : pairs), base, keys })),
  };
}

/**
 * Short rounds in turn, each second time in the opposite order, so that what else the machine does hits all alike. Each
 * library has a process of its own, and new ones from time to time: what one costs its process (promise hooks, garbage)
 * the others do not pay, and a process that came out slow does not decide.
 */
async function inTurn(bench, { libraries, base, rounds, restarts, keys, newKeys }) {
  const seen = Object.fromEntries(libraries.map((library) => [library, []]));
  const all = Array.from({ length: Math.max(keys, bench.plan.warmUpKeys) }, (_, i) => `bench:free:${i}`);
  const measure = async (pool, ms, count = keys) => {
    const [result] = await pool.call('cycle', { keys: all.slice(0, count), until: now() + ms, newKeys });
    return result;
  };

  for (let start = 0; start <= restarts; start++) {
    const pools = libraries.map((library) => bench.workers(library));
    await Promise.all(pools.map((pool) => pool.start()));
    for (const pool of pools) await measure(pool, bench.plan.warmUpMs, all.length); // together they would not get warm
    for (let round = 0; round < rounds; round++) {
      const results = {};
      for (const pool of round % 2 === 0 ? pools : pools.toReversed())
        results[pool.library] = await measure(pool, bench.plan.roundMs);
      for (const [library, result] of Object.entries(results))
        seen[library].push({ ...result, ratio: result.rate / results[base].rate });
    }
    for (const pool of pools) pool.stop();
  }
  return Object.fromEntries(Object.entries(seen).map(([library, results]) => [library, summary(results)]));
}

function summary(results) {
  const each = (name) => results.map((result) => result[name]);
  const requests = results.flatMap(({ commands = {} }) => Object.values(commands));
  return {
    rate: median(each('rate')),
    cpu: median(each('cpu')),
    ratio: median(each('ratio')),
    quarters: [percentile(each('ratio'), 0.25), percentile(each('ratio'), 0.75)],
    requests: sum(requests) / sum(each('cycles')),
  };
}
