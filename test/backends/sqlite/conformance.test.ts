import { setTimeout as sleep } from 'node:timers/promises';
import { sqliteBackend } from '../../../lib/backends/sqlite';
import { memoryBackend } from '../../../lib/backends/memory/memory.backend';
import { type BackendFaults, faultyBackend, lockBackendCases } from '../../../lib/testing';
import { withoutSlowReplies } from '../../support/conformance/case-samples';
import { LockDatabase } from '../../support/servers/lock-database';
import { DOWN, ALL_CAPABILITIES } from '../memory/harness';

describe('sqlite', () => {
  for (const { name, run } of withoutSlowReplies(lockBackendCases(ALL_CAPABILITIES))) {
    test.concurrent(name, async () => {
      const database = new LockDatabase();
      const file = database.url;
      const playing = run({
        ttl: 2_000,
        renewedTtl: 3_000,
        advance: (ms) => sleep(ms),
        connect: async () => sqliteBackend(file),
        async connectCuttable() {
          const faults: BackendFaults = {};
          return { backend: faultyBackend(sqliteBackend(file), faults), cut: () => void Object.assign(faults, DOWN) };
        },
        unreachable: async () => faultyBackend(memoryBackend(), DOWN),
        residue: async () => database.keys(),
      });
      await playing.finally(() => database.stop());
    });
  }
});
