import type { LockBackendCase } from '../../../lib/testing';
import { nonEmpty } from '../non-empty';
import { IS_MAIN_RUN } from '../tier';

// Selects subsets of the conformance cases. The full suite runs once per store. Additional drivers, topologies and options run only a
// subset, because most cases would be redundant.

type Cases = readonly LockBackendCase[];

/** The names of a subset of cases that covers every backend method and every kind of result. */
export const ESSENTIAL: readonly string[] = [
  'a held lock is refused with null to a claim that does not wait',
  'acquire is idempotent for the holder: asked again it has the same lock, once',
  'a counter without atomicity loses no update to many callers of several processes',
  'several keys in opposite orders end in no deadlock',
  'a claim that has to wait is told so, and granted when the holder releases',
  'first come, first served between processes',
  'a waiting claim that is aborted rejects promptly with the reason, and leaves the line',
  'an abort that races with the grant is put back',
  'tokens increase from holder to holder, process to process and start to start',
  'a lock that is renewed outlives its ttl',
  'a deadline counts from the request, not from its reply',
  'renewals and releases of the same moment each get their own answer',
  'lost, released and held locks in one renewal each get their own answer',
  'a lock that is not renewed goes to the next when its time is up, not earlier',
  'the new holder can release, the old one is told that it lost and frees nothing',
  'when a holder dies the lock goes to the next',
  'a holder that is cut off knows of its loss before another gets the lock',
  'a waiting exclusive claim holds back later shared ones',
  'a shared holder whose time ran out keeps nobody waiting, one that renews does',
  'the smallest permits among holders and claim counts',
  'different locks: braces that mean hash tags elsewhere',
  'inspect tells who holds a lock, and how many wait',
  'list finds each lock that is held, by the beginning of its key',
  'free ends a lock: its holder has lost it, and the next one gets it with a greater token',
  'a detached lock is resumed by one process after the other, each with a greater token',
  'of many calls at once, one does the work, and one that fails is replaced',
  'work that is forgotten is done again',
  'a store that does not answer is unavailable, not busy',
  'a renewal that is not answered is unknown, not lost',
];

export const essentials = (cases: Cases): Cases =>
  nonEmpty(
    cases.filter(({ name }) => ESSENTIAL.includes(name)),
    'an essential case',
  );

/** Selects the cases for MySQL and MongoDB. They share the lease rule with PostgreSQL, so a plain `npm test` runs only the subset on them. */
export const forSharedLeaseRule = (cases: Cases): Cases => (IS_MAIN_RUN ? essentials(cases) : cases);

/** Selects the cases for a harness that cannot delay replies. */
export const withoutSlowReplies = (cases: Cases): Cases =>
  cases.filter(({ harnessMethod }) => harnessMethod !== 'connectSlow');

export const every = (nth: number, cases: Cases): Cases => cases.filter((_, i) => i % nth === 0);
