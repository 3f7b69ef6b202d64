import { Alarm } from '../../core/runtime/alarm';
import { systemClock } from '../../core/runtime/clock';
import { loggerOf } from '../container/logger';

/** How long repeated failures are only counted, in ms. */
const INTERVAL = 10_000;

/**
 * The maximum number of causes that are logged per interval and source.
 * A cause may contain a number that differs for each call.
 */
const MAX_CAUSES = 3;

/** For each source, the causes that were logged in this interval, and the further failures. */
const outages = new Map<object, { readonly causes: Set<string>; count: number; last?: string }>();
const alarm = new Alarm(systemClock).unref();

/** Logs `text` at once if its cause is new in this interval, and otherwise counts it. */
export function logOutage(source: object, cause: string, text: string): void {
  if (outages.size === 0) alarm.set(INTERVAL, flushOutages);
  const outage = outages.getOrInsertComputed(source, () => ({ causes: new Set(), count: 0 }));

  const shouldLog = outage.causes.size < MAX_CAUSES && !outage.causes.has(cause);
  if (shouldLog) {
    outage.causes.add(cause);
    loggerOf('DistributedLock').error(text);
  } else {
    outage.count++;
    outage.last = text;
  }
}

/** Logs the counts, and ends the interval. */
export function flushOutages(): void {
  for (const { count, last } of outages.values()) {
    if (count === 0) continue;
    loggerOf('DistributedLock').error(`Further failures in the last ${INTERVAL / 1_000} s: ${count}. Latest: ${last}`);
  }
  outages.clear();
}
