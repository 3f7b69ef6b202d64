import { PRINTS_AT_ONCE } from '../shop/invoices/invoice-printer';
import { type Statistics, computeStatistics, seatsIn } from './statistics';
import type { Answer } from '../fleet/buy-tickets';
import { MOST_SEATS_WANTED } from './load-generator';
import { CRASH_TTL, type PhaseResult } from './run-phase';

/** A condition that must hold with locking on. */
export interface Check {
  readonly ok: boolean;
  readonly text: string;
}

export interface Verdict {
  readonly ok: boolean;
  readonly checks: readonly Check[];
}

/** The tolerance that the checks add to a lock's ttl to allow for a busy machine, in ms. */
const SLACK = 10_000;

/** Checks the guarantees of the locks. The phase without locks serves as a comparison. */
export function checkResults(off: PhaseResult, on: PhaseResult): Verdict {
  const statistics = computeStatistics(on);
  const checks = [
    checkOversold(statistics),
    checkTotals(statistics, on),
    checkAllSold(statistics),
    checkPrints(off, on),
    checkReport(off, on),
    checkProbe(on),
    checkErrors(off, on),
    ...(on.replaced > 0 ? [checkRolling(statistics, on)] : []),
    ...(on.crashed ? [checkCrash(statistics, on)] : []),
  ];
  return { ok: checks.every(({ ok }) => ok), checks };
}

function checkOversold({ oversold, sold, seats }: Statistics): Check {
  return { ok: oversold === 0, text: `no seat was sold twice: ${sold} sold of ${seats}` };
}

/**
 * Checks that the recorded sales match the responses to the buyers and the remaining stock. A mismatch reveals a lost update even if
 * the event was not oversold.
 */
function checkTotals({ sold, seats, seatsLeft }: Statistics, { answers }: PhaseResult): Check {
  const seatsOf = (wanted: Answer['outcome']) => seatsIn(answers.filter(({ outcome }) => outcome === wanted));
  const told = seatsOf('sold');
  return {
    // A buyer who received no response may still have bought seats.
    ok: told <= sold && sold <= told + seatsOf('unanswered') && seats - sold === seatsLeft,
    text: `the books agree: ${sold} seats in the ledger, ${told} promised to buyers, ${seats - seatsLeft} taken from the stock`,
  };
}

/**
 * Checks that the seats were sold. Without this check, a lock that no caller can acquire would pass, because nothing is
 * oversold.
 */
function checkAllSold({ seatsLeft, soldOut, busy, failed }: Statistics): Check {
  const served = soldOut + busy + failed === 0;
  const text = served
    ? 'every buyer was served'
    : `no buyer was refused while there were enough seats (${seatsLeft} left, ${busy} told to try again)`;
  return { ok: served || seatsLeft < MOST_SEATS_WANTED, text };
}

function checkPrints(off: PhaseResult, on: PhaseResult): Check {
  return {
    ok: on.printsPeak <= PRINTS_AT_ONCE,
    text: `semaphore: at most ${on.printsPeak} invoices printed at once, ${PRINTS_AT_ONCE} allowed (locking off: ${off.printsPeak})`,
  };
}

function checkReport(off: PhaseResult, on: PhaseResult): Check {
  const most = (runs: readonly number[]) => Math.max(0, ...runs);
  const hint = most(off.runsPerTick) === 1 ? '; duplicate runs need several processes' : '';
  return {
    ok: on.runsPerTick.length > 0 && most(on.runsPerTick) === 1,
    text: `cron job: ${on.runsPerTick.length} ticks, at most ${most(on.runsPerTick)} run per tick in all processes (locking off: ${most(off.runsPerTick)}${hint})`,
  };
}

/** Checks that the deliberately invalid write (the probe) was rejected or rolled back. */
function checkProbe({ probe }: PhaseResult): Check {
  if (probe?.kind === 'failed') {
    const left = probe.undone ? 'nothing' : 'SOMETHING';
    return { ok: probe.undone, text: `transaction: a sale that failed on purpose at its end left ${left} behind` };
  }
  const { refused = false, refusedDuringSale = 0 } = probe ?? {};
  const text =
    `fencing: ${refusedDuringSale} stale writes during the sale; one sent on purpose afterwards was ` +
    (refused ? 'refused' : 'NOT refused');
  return { ok: refused, text };
}

/** Checks that the rolling restart caused no timeout and no error. */
function checkRolling({ busy, failed, waitMax }: Statistics, { replaced }: PhaseResult): Check {
  const seconds = (waitMax / 1_000).toFixed(1);
  return {
    ok: busy + failed === 0,
    text: `deployment: ${replaced} processes were replaced, and no buyer was refused because of that; the longest wait was ${seconds} s`,
  };
}

/** Checks that the lock of a killed process blocked other processes for no longer than its ttl. */
function checkCrash({ busy, unanswered }: Statistics, { longestPause }: PhaseResult): Check {
  return {
    ok: busy === 0 && longestPause < CRASH_TTL + SLACK,
    text:
      `crash: a process was killed while it held the lock of the event, and ${unanswered} of its buyers got no answer; ` +
      `nothing was sold for ${(longestPause / 1_000).toFixed(1)} s, with a ttl of ${CRASH_TTL / 1_000} s`,
  };
}

function checkErrors(...phases: PhaseResult[]): Check {
  const problems = phases.flatMap(({ answers, crashed }) =>
    answers.flatMap(({ outcome, problem }) => (crashed && outcome === 'unanswered' ? [] : (problem ?? []))),
  );
  const text =
    problems.length === 0 ? 'no request failed' : `${problems.length} requests failed, first: ${problems[0]}`;
  return { ok: problems.length === 0, text };
}
