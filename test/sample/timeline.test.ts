import { drawTimeline, type Panel } from '../../demo/cli/timeline-svg';

const THEME = { text: 'black', faint: 'grey', line: 'silver', good: 'green', bad: 'red' };

const run = (tick: number, pod: string) => ({ tick, pod, began: tick, ended: tick + 400, seatsSold: 0 });

const draw = (panel: Partial<Panel>) =>
  drawTimeline([{ title: 'job', pods: ['a', 'b'], runs: [], from: 0, to: 6_000, ...panel }], THEME);

test('a tick with one run is good, and one with two is bad', () => {
  const svg = draw({ runs: [run(1_000, 'a'), run(3_000, 'a'), run(3_000, 'b')] });
  expect(svg.match(/<rect [^>]*fill:(\w+)/g)?.map((bar) => bar.split(':').at(-1))).toEqual(['green', 'red', 'red']);
  expect(svg).toContain('fill:red">2 ticks, 3 runs');
  expect(svg.match(/<circle/g)).toHaveLength(2); // one skipped tick, and the legend
  expect(draw({ runs: [run(1_000, 'a')] })).toContain('fill:green">1 ticks, 1 runs');
});

test('runs outside the panel are left out', () => {
  expect(draw({ from: 2_000, runs: [run(1_000, 'a')] })).toContain('0 ticks, 0 runs');
});

test('names stay text', () => {
  const pod = '<script>"&';
  expect(draw({ title: pod, pods: [pod], runs: [run(1_000, pod)] })).not.toMatch(/<script|"&/);
});
