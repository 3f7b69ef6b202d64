export const sum = (values) => values.reduce((total, value) => total + value, 0);

export const median = (values) => percentile(values, 0.5);

/** Returns the nearest-rank percentile. `share` is between 0 and 1. */
export function percentile(values, share) {
  const sorted = Float64Array.from(values).sort();
  return sorted.length === 0 ? NaN : sorted[Math.max(0, Math.ceil(sorted.length * share) - 1)];
}

/** Counts the critical sections of one lock that started before the previous one had ended. */
export function overlaps(sections) {
  const inOrder = sections.toSorted((a, b) => a.entered - b.entered);
  return inOrder.filter((section, i) => i > 0 && section.entered < inOrder[i - 1].left).length;
}

/** Counts the critical sections of one lock that ran in another process than the previous one. */
export function handOvers(sections) {
  const inOrder = sections.toSorted((a, b) => a.entered - b.entered);
  return inOrder.filter(({ worker }, i) => i > 0 && worker !== inOrder[i - 1].worker).length;
}
