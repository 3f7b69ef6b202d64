import { now } from '../clock.mjs';
import { judged, number } from '../report.mjs';
import { alternate, interquartileRange, ratioOf, untilWarm } from '../rounds.mjs';
import { median, sum } from '../statistics.mjs';

/**
 * Acquires and releases new keys, in `keys` concurrent loops.
 *
 * @param row - `own` is the nestlock contender, `against` is its baseline, and `rivals` appear only in the table
 */
export async function uncontended(bench, { title, keys, goal, own = 'nestlock', against, rivals = [] }) {
  const { pairs, sidePairs } = bench.plan;
  const figures = await allInTurn(bench, {
    base: against.library,
    own: [own],
    rivals,
    keys,
    rivalPairs: sidePairs,
    ownPairs: goal ? pairs : sidePairs,
  });
  const { [against.library]: base, [own]: nestlock } = figures;
  return {
    rows: [rateRow(title, nestlock, nestlock.ratio, `${against.name} ${number(base.rate)}/s`, goal)],
    tables: [figuresTable(title, figures, against.name)],
  };
}

/**
 * Measures sequential uncontended locks in three nestlock configurations. Compares their rates with the fastest rival library and with
 * the `floor` contender, which runs only minimal Redis scripts. All alternate in the same rounds.
 */
export async function freeLock(bench, { title, rivals, goal, unconfirmedGoal, fileGoal }) {
  const own = ['nestlock', 'nestlock-unconfirmed', 'nestlock-sqlite'];
  const libraries = ['floor', 'bare', ...rivals, ...own];
  const figures = await inTurn(bench, { libraries, base: 'floor', ...bench.plan.pairs, keys: 1 });
  const { floor, nestlock, 'nestlock-unconfirmed': unconfirmed, 'nestlock-sqlite': file } = figures;
  const fastest = fastestOf(rivals, figures);
  const row = (suffix, { rate, ratio }, rival, atLeast) =>
    rateRow(
      title + suffix,
      { rate },
      ratio / figures[rival].ratio,
      `${rival} ${number(figures[rival].rate)}/s`,
      atLeast,
    );
  return {
    rows: [
      row('', nestlock, 'floor', goal),
      row('', nestlock, fastest),
      row(', confirmRelease: false', unconfirmed, 'floor', unconfirmedGoal),
      row(', SQLite', file, fastest, fileGoal),
      {
        title: `${title}: client CPU time per lock`,
        nestlock: `${number(nestlock.cpu)} µs`,
        against: `floor ${number(floor.cpu)} µs`,
        result: `${number(nestlock.cpu / floor.cpu)} ×`,
      },
    ],
    tables: [figuresTable(title, figures, 'floor')],
  };
}

/** Compares nestlock's sequential uncontended locks with those of the fastest rival library. All alternate in the same rounds. */
export async function againstRivals(bench, { title, rivals }) {
  const libraries = ['nestlock', ...rivals];
  const figures = await inTurn(bench, { libraries, base: 'nestlock', ...bench.plan.pairs, keys: 1 });
  const fastest = fastestOf(rivals, figures);
  const { rate, ratio } = figures[fastest];
  return {
    rows: [rateRow(title, figures.nestlock, 1 / ratio, `${fastest} ${number(rate)}/s`)],
    tables: [figuresTable(title, figures, 'nestlock')],
  };
}

const fastestOf = (rivals, figures) =>
  rivals.reduce((best, rival) => (figures[rival].ratio > figures[best].ratio ? rival : best));

/**
 * Runs sequential uncontended locks, and counts the requests to the store. All contenders alternate in the same rounds.
 * `goal` is the minimum ratio of nestlock's rate to the rate of the first rival. The other rivals are shown without a goal.
 */
export async function countedCycle(bench, { title, rivals, goal, requestGoal }) {
  const [base] = rivals;
  const libraries = [...rivals, 'nestlock'];
  const figures = await inTurn(bench, { libraries, base, ...bench.plan.pairs, keys: 1 });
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
    tables: [{ title, head: [...head, 'requests per lock'], body: body.map(withRequests) }],
  };
}

const rateRow = (title, { rate }, ratio, against, goal) => ({
  title,
  nestlock: `${number(rate)}/s`,
  against,
  result: `${number(ratio)} ×`,
  ...judged(ratio, '≥', goal),
});

const figuresTable = (title, figures, base) => ({
  title,
  head: ['library', 'locks/s', `ratio to ${base}`, 'interquartile range', 'client CPU time per lock, µs'],
  body: Object.entries(figures).map(([library, { rate, ratio, range, cpu }]) => [
    library,
    number(rate),
    number(ratio),
    range,
    number(cpu),
  ]),
});

/**
 * Measures two groups against the baseline: first the rivals, then the nestlock contenders. In one large group, each process would be
 * idle for so long between its rounds that it would lose the effect of its warm-up.
 */
async function allInTurn(bench, { base, own, rivals, keys, rivalPairs, ownPairs }) {
  return {
    ...(rivals.length > 0 && (await inTurn(bench, { libraries: [base, ...rivals], ...rivalPairs, base, keys }))),
    ...(await inTurn(bench, { libraries: [base, ...own], ...ownPairs, base, keys })),
  };
}

async function inTurn(bench, { libraries, base, rounds, restarts, keys }) {
  const { warmUpKeys, warmUpLocks, warmUpMs, roundMs } = bench.plan;
  const cycle = async (pool, ms, loops) => {
    const prefixes = Array.from({ length: loops }, (_, i) => `bench:free:${i}`);
    const [result] = await pool.call('cycle', { keys: prefixes, until: now() + ms });
    return result;
  };
  const results = await alternate(libraries, {
    rounds,
    restarts,
    workersOf: bench.workers,
    warmUp: (pool) =>
      untilWarm(warmUpLocks, async () => (await cycle(pool, warmUpMs, Math.max(keys, warmUpKeys))).cycles),
    measure: (pool) => cycle(pool, roundMs, keys),
  });
  return Object.fromEntries(libraries.map((library) => [library, summary(results[library], results[base])]));
}

function summary(rounds, base) {
  const each = (name) => rounds.map((round) => round[name]);
  const requests = rounds.flatMap(({ commands = {} }) => Object.values(commands));
  return {
    rate: median(each('rate')),
    cpu: median(each('cpu')),
    ratio: ratioOf(rounds, base),
    range: interquartileRange(rounds, base),
    requests: sum(requests) / sum(each('cycles')),
  };
}
