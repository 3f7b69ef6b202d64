/** How long a buyer waits for the lock, in ms. Must outlast a killed instance's lock, and a holder that waits for the disk. */
export const WAIT_TIMEOUT = 60_000;

/** How long a buyer waits for a response, in ms. Must exceed `WAIT_TIMEOUT`, or no buyer would receive a 423. */
export const RESPONSE_TIMEOUT = 90_000;

/** The numbers of buyers who received neither a ticket nor the response "sold out". */
export interface Failures {
  /** Timed out waiting for the lock (HTTP 423). */
  busy: number;
  /** Received any other error response. */
  failed: number;
  /** Lost the connection, or received no response within `RESPONSE_TIMEOUT`. */
  unanswered: number;
  /** The number of buyers whose order was never sent, because no healthy instance was left. */
  unsent: number;
}

export const noFailures = (): Failures => ({ busy: 0, failed: 0, unanswered: 0, unsent: 0 });

/** Returns an explanation for each kind of failure that occurred. Error messages are left out: they can contain URLs. */
export function describeFailures({ busy, failed, unanswered, unsent }: Failures): string[] {
  const explain = (count: number, text: string) => (count > 0 ? [`${count} buyer${count > 1 ? 's' : ''} ${text}`] : []);
  return [
    ...explain(
      busy,
      `timed out after waiting ${WAIT_TIMEOUT / 1000} s for the lock (HTTP 423). ` +
        'The sale never started, so a retry is safe. This happens when the machine or the store is overloaded.',
    ),
    ...explain(failed, 'received an error response, for example because the store was unavailable (HTTP 503).'),
    ...explain(unanswered, 'received no response: an instance was killed or overloaded.'),
    ...explain(unsent, 'could not be served: no healthy instance was left, so seats may be unsold.'),
  ];
}
