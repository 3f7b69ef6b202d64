import type { Mutant } from '../mutant';

const [MEMBERSHIP, REGISTRY] = ['membership', 'registry'].map((name) => `backends/redis/failover/${name}.ts`) as [
  string,
  string,
];
const ATTEMPT = 'backends/redis/attempt.ts';

// prettier-ignore
const FAULTS: readonly (readonly [name: string, breaks: string, file: string, from: string, to: string])[] = [
  ['grace-grants-while-closed', 'A new primary grants no lock while a member is missing.', MEMBERSHIP, "effect !== 'grants'", 'true'],
  ['grace-restores-nothing', 'A process restores its locks before it joins.', MEMBERSHIP, 'await this.settings.restoreLocks();', 'await null;'],
  ['grace-trusts-old-primary', 'Only a confirmed primary is used.', MEMBERSHIP, 'if (needsNoConfirmation) {', 'if (true) {'],
  ['grace-renews-while-contested', 'No lease is renewed while an old primary may grant it.', MEMBERSHIP, "effect === 'renews'", 'false'],
  ['grace-accepts-late-grant', 'A grant counts only while its server is confirmed.', ATTEMPT, '!context.gate.isPrimary', 'false'],
  ['grace-release-grants', 'A release grants nothing while a member is missing.', 'backends/redis/dropped-releases.ts', ' || this.gate.blockReason !== undefined', ''],
  ['grace-forgets-failed-detach', 'A lock is restored with its renewed deadline after a failed detach.', 'backends/redis/failover/held-locks.ts', 'grant.hasTicket = true;', 'this.forget(grant);'],
  ['grace-ends-early', 'A new primary waits until the locks of a missing member have expired.', REGISTRY, 'now + ms, each', 'now + 100, each'],
  ['grace-ignores-unknown-members', 'A server that has lost its member registry waits for the whole grace period.', REGISTRY, "lost[#lost + 1] = 'others'", ''],
  ['grace-ignores-promotion', 'A server that is promoted again counts as new.', REGISTRY, "not past:find('[^0]')", 'true'],
  ['redis-late-acquisition-shortens', 'A delayed acquisition does not shorten a detached lock.', ATTEMPT, "claim.isRepeated === false ? '' : '='", "'='"],
  ['lease-marks-after-cancellation', 'A cancelled writer adds no mark.', 'backends/kit/lease/attempt.ts', '!this.claim.wait || this.#pending.isSettled', '!this.claim.wait'],
  ['shutdown-ignores-requests', 'A shutdown does not report an outage.', 'core/lock-engine.ts', 'try {\n      return await this.during(', 'return await send(this.#backend, key);\n    try {\n      return await this.during('],
  ['failed-resume-ignores-min-hold', 'A resume that loses a race keeps minHold.', 'core/tickets/resume.ts', 'void this.end({ error });', 'super.cancel(error);'],
  ['failed-shortening-releases', 'A failed request during a shutdown does not end minHold.', 'core/waiting/key-queue.ts', 'isRepeated: true', 'isRepeated: false'],
  ['lease-waiters-disagree', 'Two waiters never yield to each other.', 'backends/kit/lease/place-in-line.ts', 'this.#position ?? positionOf(row, this.markId, this.waited())', 'micros(this.waited()) - row.now'],
  ['handle-with-min-hold-ends-silently', 'A shutdown aborts the signal of a lock that it releases.', 'core/holding/hold.ts', '      abort?.(', '      this.#abort?.('],
];

/** The mutants that a program in test/simulation/regressions.jsonl detects. */
export const simulated: readonly Mutant[] = FAULTS.map(([name, breaks, file, from, to]) => ({
  ...{ name, breaks, file, from, to },
  suspects: ['simulation/regressions.test.ts'],
}));
