import type { ReportRun } from '../shop/reports/recorded-sales-report';

/** The data of one chart: the runs of the job on each pod. */
export interface Panel {
  readonly title: string;
  readonly pods: readonly string[];
  readonly runs: readonly ReportRun[];
  /** The times at the left and right edges, as Unix timestamps in ms. */
  readonly from: number;
  readonly to: number;
}

/** CSS colours. */
export interface Theme {
  readonly text: string;
  readonly faint: string;
  readonly line: string;
  readonly good: string;
  readonly bad: string;
}

const WIDTH = 900;
const LEFT = 90;
const RIGHT = 20;
const ROW = 26;
const TITLE = 32;

/** Returns an SVG with a bar for each run and a circle for each skipped tick. Duplicate runs of a tick have the colour `bad`. */
export function drawTimeline(panels: readonly Panel[], theme: Theme): string {
  let top = 0;
  const parts = panels.map((panel) => {
    const part = `<g transform="translate(0 ${top})">${drawPanel(panel, theme)}</g>`;
    top += TITLE + panel.pods.length * ROW + 20;
    return part;
  });
  const legend = `<circle cx="25" cy="${top}" r="3.5" fill="none" style="stroke:${theme.faint}" stroke-width="1.5"/>
    <text x="35" y="${top + 4}" class="p">skipped: another pod is on it</text>`;
  const classes = `text{font-family:system-ui,sans-serif;fill:${theme.text}}.t{font-size:17px;font-weight:600}.p{font-size:13px;fill:${theme.faint}}`;
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${top + 14}" role="img"><style>${classes}</style>${parts.join('')}${legend}</svg>\n`;
}

function drawPanel({ title, pods, runs, from, to }: Panel, theme: Theme): string {
  const x = (time: number): number => Math.round(LEFT + ((time - from) / (to - from)) * (WIDTH - LEFT - RIGHT));
  const seen = runs.filter(({ began }) => began >= from && began < to);
  const ticks = new Set(seen.map(({ tick }) => tick));
  const colourOf = (isRight: boolean): string => (isRight ? theme.good : theme.bad);
  const rows = pods.map((pod, i) => {
    const y = TITLE + (i + 0.5) * ROW;
    const mine = seen.filter((run) => run.pod === pod);
    const bars = mine.map(({ tick, began, ended }) => {
      const colour = colourOf(seen.every((run) => run.tick !== tick || run.pod === pod));
      const width = Math.max(4, x(Math.min(ended, to)) - x(began));
      return `<rect x="${x(began)}" y="${y - 9}" width="${width}" height="18" rx="4" style="fill:${colour}"/>`;
    });
    const skipped = [...ticks].filter((tick) => !mine.some((run) => run.tick === tick));
    const circles = skipped.map(
      (tick) =>
        `<circle cx="${x(tick) + 4}" cy="${y}" r="3.5" fill="none" style="stroke:${theme.faint}" stroke-width="1.5"/>`,
    );
    return `<text x="20" y="${y + 5}" class="p pod">${escape(pod)}</text>
      <line x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${y}" y2="${y}" style="stroke:${theme.line}"/>${bars.join('')}${circles.join('')}`;
  });
  const count = `${ticks.size} ticks, ${seen.length} runs`;
  return `<text x="20" y="20" class="t">${escape(title)}</text>
    <text x="${WIDTH - RIGHT}" y="20" class="t" text-anchor="end" style="fill:${colourOf(seen.length === ticks.size)}">${count}</text>${rows.join('')}`;
}

/** Escapes text for SVG and HTML. */
function escape(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}
