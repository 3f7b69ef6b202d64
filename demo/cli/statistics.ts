import type { Answer } from '../fleet/buy-tickets';
import type { PhaseResult } from './run-phase';

/** The values in the results table. Sold seats are counted from the recorded sales, not from the responses. */
export interface Statistics {
  readonly seats: number;
  readonly asked: number;
  readonly sold: number;
  readonly oversold: number;
  readonly seatsLeft: number;
  readonly sales: number;
  readonly soldOut: number;
  readonly busy: number;
  readonly failed: number;
  /** The number of buyers who received no response, because the process exited or the connection closed. */
  readonly unanswered: number;
  /** The duration of the sale, in ms. The wait times below are also in ms. */
  readonly duration: number;
  /** The rate of sales, measured from the start until the last seat was sold. */
  readonly salesPerSecond: number;
  readonly waitP50: number;
  readonly waitP99: number;
  readonly waitMax: number;
  /** The number of cron ticks, and the number of runs across all processes. */
  readonly ticks: number;
  readonly reportRuns: number;
}

export function computeStatistics({
  seats,
  answers,
  ledger,
  seatsLeft,
  duration,
  timeToLastSale,
  runsPerTick,
}: PhaseResult): Statistics {
  const sold = seatsIn(ledger);
  const count = (outcome: Answer['outcome']) => answers.filter((answer) => answer.outcome === outcome).length;
  const waits = answers.map(({ waited }) => waited).sort((a, b) => a - b);
  return {
    seats,
    asked: seatsIn(answers),
    sold,
    oversold: Math.max(0, sold - seats),
    seatsLeft,
    sales: ledger.length,
    soldOut: count('soldOut'),
    busy: count('busy'),
    failed: count('failed'),
    unanswered: count('unanswered'),
    duration,
    salesPerSecond: timeToLastSale === 0 ? 0 : ledger.length / (timeToLastSale / 1_000),
    waitP50: percentile(waits, 50),
    waitP99: percentile(waits, 99),
    waitMax: percentile(waits, 100),
    ticks: runsPerTick.length,
    reportRuns: runsPerTick.reduce((sum, runs) => sum + runs, 0),
  };
}

export function seatsIn(things: readonly { readonly seats: number }[]): number {
  return things.reduce((sum, { seats }) => sum + seats, 0);
}

/** Returns the percentile by the nearest-rank method. */
function percentile(sorted: readonly number[], percent: number): number {
  return sorted[Math.ceil((sorted.length * percent) / 100) - 1] ?? 0;
}
