import type { Mutant } from '../mutant';

const suspects = ['unit/testing/tolerances.test.ts'];

/** Mutants that make the conformance kit pass a faulty backend. */
export const kit: readonly Mutant[] = [
  {
    name: 'kit-excuses-second-holder',
    breaks: 'The kit rejects a reader beside an exclusive holder, also after a stall.',
    file: 'testing/cases/shared.ts',
    from: "if (mode === 'exclusive')",
    to: 'if (false)',
    suspects,
  },
  {
    name: 'kit-excuses-writer-beside-reader',
    breaks: 'The kit rejects a writer beside a reader that has overtaken it.',
    file: 'testing/cases/shared.ts',
    from: 'await t.expectPending(second);',
    to: '',
    suspects,
  },
  {
    name: 'kit-excuses-early-writer',
    breaks: 'The kit rejects a waiting writer that is granted beside the holder.',
    file: 'testing/cases/overtaking.ts',
    from: 'await t.expectPending(writer);',
    to: 'await t.harness.advance(t.ttl / 10);',
    suspects,
  },
  {
    name: 'kit-excuses-overtaking-without-stall',
    breaks: 'The kit repeats a run with the wrong order only after a stall.',
    file: 'testing/cases/overtaking.ts',
    from: 'if (!mayHaveStalled) break;',
    to: '',
    suspects,
  },
  {
    name: 'kit-excuses-constant-overtaking',
    breaks: 'The kit requires the right order in one of three runs.',
    file: 'testing/cases/overtaking.ts',
    from: 'if (!overtaking) return;',
    to: 'if (!overtaking || attempt === MAX_ATTEMPTS) return;',
    suspects,
  },
  {
    name: 'kit-excuses-constant-expiry',
    breaks: 'The kit rejects a backend whose lease or record expires too soon in every attempt.',
    file: 'testing/cases/case-context.ts',
    from: 'assert.fail(failure);',
    to: '',
    suspects,
  },
];
