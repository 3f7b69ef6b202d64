// Shared parts of messages whose remedy is too long, or not always safe, to print.

/** Returns the path of a page of the manual in the installed package. `page` is relative to `docs/`. */
export function manualPage(page: string): string {
  return `node_modules/nestlock/docs/${page}`;
}

/** The section that explains the two locks of a job, with their options and modules. */
export const JOB_WITH_LOCK_PAGE = manualPage('guide/cron.md#a-job-that-already-has-a-lock');

/** The section that explains the two locks of a method with `once`. */
export const ONCE_KEYS_PAGE = manualPage('guide/once.md#keys-for-once');

/** Follows the advice to use another strategy or backend for one call. */
export const MOVE_WHOLE_KEY =
  'Locks of different strategies or stores do not exclude each other, so move all code that uses the key: ' +
  `see ${manualPage('guide/sql-data.md#change-the-strategy-of-a-key')}.`;

/** Follows the advice to keep all locks in another place. */
export const STOP_ALL_INSTANCES =
  'Stop all instances before you move the locks. The records of "once" stay in the old place.';
