import { setTimeout as sleep } from 'node:timers/promises';
import { now } from './history';
import type { Interval } from './intervals';

/** The `kind` of a disturbance that is a stall. */
export const STALL = 'standstill';
/** A stall or a slow reply is reported if it lasts longer than this, in ms. */
const THRESHOLD = 300;
/** How often the event loop is checked for stalls, in ms. */
const CHECK_INTERVAL = 20;

/** The delay between a reply and the next probe, in ms. */
const PAUSE = 100;

/** Probes the servers repeatedly and reports slow replies, which occur on a busy machine. Returns a function that stops the probes. */
export function onSlowReply(ask: () => Promise<unknown>, report: (interval: Interval) => void): () => Promise<void> {
  let shouldStop = false;
  const probing = (async () => {
    while (!shouldStop) {
      const from = now();
      await ask();
      const to = now();
      if (to - from > THRESHOLD) report({ from, to });
      await sleep(PAUSE);
    }
  })();
  return () => {
    shouldStop = true;
    return probing;
  };
}

/** Reports each stall of this process's event loop. Does not keep the process alive. */
export function onStall(report: (interval: Interval) => void): () => void {
  let from = now();
  const timer = setInterval(() => {
    const to = now();
    if (to - from > THRESHOLD) report({ from, to });
    from = to;
  }, CHECK_INTERVAL).unref();
  return () => clearInterval(timer);
}
