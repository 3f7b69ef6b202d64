import type { Answer } from '../../demo/fleet/buy-tickets';
import type { PhaseResult } from '../../demo/cli/run-phase';
import { computeStatistics } from '../../demo/cli/statistics';
import { checkResults } from '../../demo/cli/check-results';

const answer = (outcome: Answer['outcome'], seats: number, waited = 1): Answer => ({
  outcome,
  seats,
  waited,
  saleId: outcome === 'sold' ? 'id' : undefined,
  problem: outcome === 'failed' || outcome === 'unanswered' ? '500: oops' : undefined,
});
const sale = (seats: number) => ({ id: 'id', eventId: 'concert', buyer: 'ada', seats, firstSeat: 1 });

/** A valid result: 4 seats are sold to two of three buyers. */
const good: PhaseResult = {
  seats: 4,
  answers: [answer('sold', 3, 30), answer('sold', 1, 10), answer('soldOut', 1, 20)],
  duration: 500,
  timeToLastSale: 400,
  longestPause: 40,
  ledger: [sale(3), sale(1)],
  seatsLeft: 0,
  printsPeak: 3,
  probe: { kind: 'stale', refused: true, refusedDuringSale: 0 },
  runsPerTick: [1, 1],
  runs: [],
  pods: [],
  replaced: 0,
  crashed: false,
};
const oversold: PhaseResult = {
  ...good,
  answers: [answer('sold', 3), answer('sold', 1), answer('sold', 1)],
  ledger: [sale(3), sale(1), sale(1)],
};

describe('the figures of the demo', () => {
  it('are counted from the ledger and the answers', () => {
    expect(computeStatistics(good)).toEqual({
      seats: 4,
      asked: 5,
      sold: 4,
      oversold: 0,
      seatsLeft: 0,
      sales: 2,
      soldOut: 1,
      busy: 0,
      failed: 0,
      unanswered: 0,
      duration: 500,
      salesPerSecond: 5,
      waitP50: 20,
      waitP99: 30,
      waitMax: 30,
      ticks: 2,
      reportRuns: 2,
    });
    expect(computeStatistics(oversold)).toMatchObject({ sold: 5, oversold: 1 });
  });
});

describe('the verdict of the demo', () => {
  const failures = (off: PhaseResult, on: PhaseResult) =>
    checkResults(off, on)
      .checks.filter(({ ok }) => !ok)
      .map(({ text }) => text);

  it('is good when only the run without locks oversells', () => {
    expect(checkResults(oversold, good).ok).toBe(true);
    expect(failures(oversold, good)).toEqual([]);
  });

  it('is good when the run without locks does not oversell either', () => {
    expect(checkResults(good, good).ok).toBe(true);
  });

  it('is good when a killed process leaves a buyer with seats but without an answer', () => {
    const answers = [answer('sold', 3), answer('unanswered', 1), answer('soldOut', 1)];
    expect(failures(oversold, { ...good, answers, crashed: true, longestPause: 4_100 })).toEqual([]);
  });

  it('is bad when the run with locks oversells', () => {
    expect(checkResults(oversold, oversold).ok).toBe(false);
    expect(failures(oversold, oversold)[0]).toBe('no seat was sold twice: 5 sold of 4');
  });

  it.each<[string, Partial<PhaseResult>, RegExp]>([
    ['an update was lost in the inventory', { seatsLeft: 1 }, /^the books agree/],
    ['the ledger misses a sale', { ledger: [sale(3)] }, /^the books agree/],
    ['time-outs kept buyers away', { answers: [answer('busy', 1)], ledger: [], seatsLeft: 4 }, /^no buyer was refused/],
    ['too many invoices were printed at once', { printsPeak: 4 }, /^semaphore/],
    ['the job ran twice for a tick', { runsPerTick: [1, 2] }, /^cron job/],
    ['the job never ran', { runsPerTick: [] }, /^cron job/],
    ['a stale write was taken', { probe: { kind: 'stale', refused: false, refusedDuringSale: 0 } }, /^fencing/],
    ['a sale that failed was not undone', { probe: { kind: 'failed', undone: false } }, /^transaction: .* SOMETHING/],
    ['nobody tried', { probe: undefined }, /^fencing/],
    ['a deployment kept buyers away', { replaced: 2, answers: [...good.answers, answer('busy', 1)] }, /^deployment/],
    ['a request got no answer', { answers: [...good.answers, answer('unanswered', 1)] }, /^1 requests failed/],
    ['the lock of a killed process blocked the others for too long', { crashed: true, longestPause: 30_000 }, /^crash/],
    ['a request failed', { answers: [...good.answers, answer('failed', 1)] }, /^1 requests failed, first: 500: oops/],
  ])('is bad when %s', (_, broken, message) => {
    const on = { ...good, ...broken };
    expect(checkResults(oversold, on).ok).toBe(false);
    expect(failures(oversold, on)).toEqual([expect.stringMatching(message)]);
  });

  it('is bad when a request failed without locks', () => {
    expect(checkResults({ ...oversold, answers: [answer('failed', 1)] }, good).ok).toBe(false);
  });
});
