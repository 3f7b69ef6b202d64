import { lockBackendCases } from '../../../lib/testing';
import { ALL_CAPABILITIES, memoryHarness } from './harness';

describe('memory', () => {
  for (const { name, run } of lockBackendCases(ALL_CAPABILITIES)) {
    test(name, () => run(memoryHarness()));
  }
});
