import { lockBackendCases } from '../../../lib/testing';
import { LIMITED } from './limited-backends';

// Runs the conformance cases for missing capabilities. Real backends that lack a capability are tested in test/backends.
describe.each(Object.entries(LIMITED))('a backend that %s', (_, { can, harness }) => {
  for (const { name, run } of lockBackendCases(can)) {
    test(name, () => run(harness()));
  }
});
