import { writeFileSync } from 'node:fs';
import { REPORT_INTERVAL } from '../shop/reports/recorded-sales-report';
import { drawTimeline, type Panel, type Theme } from './timeline-svg';
import { type PhaseResult, PICTURE_TICKS } from './run-phase';

const THEMES: Readonly<Record<string, Theme>> = {
  light: { text: '#1f2933', faint: '#5b6672', line: '#e3e6ea', good: '#2f9e62', bad: '#d64545' },
  dark: { text: '#e6edf3', faint: '#9aa3ad', line: '#333b45', good: '#57ab5a', bad: '#f47067' },
};

/** Draws the runs of the cron job without and with locks, into `<path>-light.svg` and `<path>-dark.svg`. */
export function writeTimelineFiles(path: string, off: PhaseResult, on: PhaseResult): void {
  const panels = [panelOf('@Cron on all pods', off), panelOf('@Cron + @OncePerTick', on)];
  for (const [name, theme] of Object.entries(THEMES)) writeFileSync(`${path}-${name}.svg`, drawTimeline(panels, theme));
}

/**
 * Builds a chart from the last `PICTURE_TICKS` cron ticks. Earlier ticks are omitted, because some processes may still have been
 * starting at the first tick.
 */
function panelOf(title: string, { runs, pods }: PhaseResult): Panel {
  const last = Math.max(...runs.map(({ tick }) => tick));
  const from = last - (PICTURE_TICKS - 1) * REPORT_INTERVAL - 50; // 50 ms of margin, because a cron timer may fire slightly early
  return { title, pods, runs, from, to: from + PICTURE_TICKS * REPORT_INTERVAL };
}
