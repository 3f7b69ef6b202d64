import { emitWarning } from '../core/input/checks';
import type { LockBackendCapability, LockBackendCase, LockBackendHarness } from './backend-harness';
import { abortCases } from './cases/abort';
import { exclusionCases } from './cases/exclusion';
import { expiryCases } from './cases/expiry';
import { inspectCases } from './cases/inspect';
import { nameCases } from './cases/names';
import { onceCases } from './cases/once';
import { operatorCases } from './cases/operators';
import { optimisticCases } from './cases/optimistic';
import { permitCases } from './cases/permits';
import { renewalCases } from './cases/renewal';
import { CaseContext, type CaseDefinition } from './cases/case-context';
import { sharedCases } from './cases/shared';
import { slowReplyCases } from './cases/slow-replies';
import { tokenCases } from './cases/tokens';
import { unavailableCases } from './cases/unavailable';
import { waitingCases } from './cases/waiting';

/** All cases, in a useful order for implementing a new backend. */
const ALL_CASES = [
  ...exclusionCases,
  ...waitingCases,
  ...abortCases,
  ...tokenCases,
  ...renewalCases,
  ...slowReplyCases,
  ...expiryCases,
  ...sharedCases,
  ...permitCases,
  ...nameCases,
  ...inspectCases,
  ...operatorCases,
  ...onceCases,
  ...unavailableCases,
  ...optimisticCases,
];

/**
 * Returns the conformance test cases that a backend with these capabilities must pass. The cases work with any test
 * runner. Each case uses its own keys, opens and closes its backends, and fails if it leaves anything in the store.
 *
 * @example
 * import { lockBackendCases, type LockBackendHarness } from 'nestlock/testing';
 *
 * let harness: LockBackendHarness; // created in beforeAll
 *
 * for (const { name, run } of lockBackendCases(['acquire', 'shared', 'permits', 'fifo', 'handoff', 'leases'])) {
 *   test(name, () => run(harness));
 * }
 */
export function lockBackendCases(capabilities: readonly LockBackendCapability[]): readonly LockBackendCase[] {
  const has = new Set(capabilities);
  if (has.has('fifo')) has.add('fair');

  const applicable = ALL_CASES.filter(({ needs = [], lacks }) => {
    if (lacks && has.has(lacks)) return false;
    return needs.every((each) => has.has(each));
  });
  return applicable.map((definition) => ({
    needs: [],
    ...definition,
    run: (harness) => runOrSkip(definition, harness),
  }));
}

async function runOrSkip({ name, harnessMethod, run }: CaseDefinition, harness: LockBackendHarness): Promise<void> {
  if (harnessMethod && !harness[harnessMethod]) {
    emitWarning(
      'SKIPPED_CASE',
      `Skipped the conformance case "${name}", because the harness has no method ${harnessMethod}(). ` +
        'Add the method, or skip the cases that have a "harnessMethod".',
    );
    return;
  }

  await CaseContext.run(harness, run);
}
