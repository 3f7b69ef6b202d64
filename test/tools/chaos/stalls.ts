import { setTimeout as sleep } from 'node:timers/promises';
import { now } from './history';
import type { Interval } from './intervals';

/** As a kind of disturbance. */
export const STANDSTILL = 'standstill';
/** For how long this process does not run before it is told of, in ms. */
const NOTICED = 300;
/** How often it is looked, in ms. */
const LOOK = 20;

/** How long after an answer the next question comes, in ms. */
const PAUSE = 100;

/** Tells when servers took long to answer, as they do on a busy machine. Call the result to end it. */
export function onSlowAnswer(ask: () => Promise<unknown>, tell: (interval: Interval) => void): () => Promise<void> {
  let hasToEnd = false;
  const asking = (async () => {
    while (!hasToEnd) {
      const from = now();
      await ask();
      const to = now();
      if (to - from > NOTICED) tell({ from, to });
      await sleep(PAUSE);
    }
  })();
  return () => {
    hasToEnd = true;
    return asking;
  };
}

/** Tells when this process has not run for a while. Does not keep it alive. */
export function onStandstill(tell: (interval: Interval) => void): () => void {
  let from = now();
  const timer = setInterval(() => {
    const to = now();
    if (to - from > NOTICED) tell({ from, to });
    from = to;
  }, LOOK).unref();
  return () => clearInterval(timer);
}
