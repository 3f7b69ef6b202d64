// Critical sections send statements at random moments around their end, and return or throw. All use one connection.
// The seed determines the programs, but not the timing of the server's replies.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { DataSource } from 'typeorm';
import { managerOf } from '../../../../lib/backends/sql/transaction/manager-of';
import type { Lock } from '../../../../lib/core/lock';
import { fc } from '../../../support/properties';
import { until } from '../../../support/servers/until';
import { closeLater, insert, TRANSACTIONAL, useDatabase } from '../support';
import { ENDS, FAILURE, LONG_TTL, outcomeOf, SETUPS, whileEnding } from './support';

const PAUSES = { microtask: () => Promise.resolve(), tick: whileEnding, turn: () => nextTurn(), timer: () => sleep(1) };

/** An unawaited branch, which pauses and then sends its statements one by one. */
const branches = fc.record({
  pause: fc.constantFrom('microtask', 'tick', 'turn', 'timer'),
  pauses: fc.nat(4),
  through: fc.constantFrom('transactionOf', 'managerOf'),
  statements: fc.array(fc.constantFrom('write', 'write', 'write', 'slow', 'invalid'), { minLength: 1, maxLength: 3 }),
});
const sections = fc.record({
  end: fc.constantFrom(...ENDS),
  branches: fc.array(branches, { minLength: 1, maxLength: 3 }),
});
const programs = fc.array(sections, { minLength: 2, maxLength: 5 });

type Branch = typeof branches extends fc.Arbitrary<infer Value> ? Value : never;

/** Each program has several critical sections and needs a server, so this test runs a tenth of the usual examples. */
const numRuns = Math.ceil(fc.readConfigureGlobal().numRuns! / 10);

describe.each(SETUPS)('$name', ({ database, urlOf }) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  let source: DataSource;
  let count = 0;

  beforeEach(async () => {
    source = await new DataSource({ type: isPostgres ? 'postgres' : 'mysql', url: on().server.url }).initialize();
    closeLater(() => source.destroy());
  });

  /** Adds the word of each write that reports success to `words`. */
  async function runBranch(lock: Lock, branch: Branch, words: string[]): Promise<void> {
    const client: { query(sql: string): Promise<unknown> } =
      branch.through === 'managerOf' ? managerOf(lock, source) : database.clientOf(lock);
    for (let i = 0; i < branch.pauses; i++) await PAUSES[branch.pause]();

    for (const kind of branch.statements) {
      const word = `unawaited ${count++}`;
      const sql = { write: insert(word), slow: database.sleep(0.01), invalid: 'SELECT * FROM missing' }[kind];
      const outcome = await outcomeOf(client.query(sql));
      if (kind === 'write' && outcome === 'ok') words.push(word);
    }
  }

  /** Checks that the lock's transaction sees no uncommitted write of an earlier critical section. */
  async function expectCleanStart(lock: Lock): Promise<void> {
    const rows = await database.through(lock, 'SELECT word FROM writes');
    const visible = rows.map(({ word }) => word);
    expect(await on().written()).toEqual(expect.arrayContaining(visible));
  }

  it.each(TRANSACTIONAL)('%s: exactly the successful writes of successful calls are stored', async (strategy) => {
    const locks = await on().service({ url: await urlOf(on()), strategy, maxConnections: 1 }, LONG_TTL);
    const endsWithWrites = new Set<boolean>();

    const property = fc.asyncProperty(programs, async (program) => {
      await on().query('DELETE FROM writes');
      let runningBranches = 0;

      const calls = program.map(async (section, i) => {
        const words = [`awaited ${count++}`];
        const running = locks.run(`key:${i}`, async (lock) => {
          await expectCleanStart(lock);
          await on().write(lock, words[0]!);
          for (const branch of section.branches) {
            runningBranches++;
            void runBranch(lock, branch, words).then(() => runningBranches--);
          }
          if (section.end === 'throws') throw FAILURE;
        });
        return { section, words, outcome: await outcomeOf(running) };
      });
      const results = await Promise.all(calls);
      await until('all statements to settle', () => runningBranches === 0);

      for (const { section, words, outcome } of results) {
        const mayAbort = isPostgres && section.branches.some(({ statements }) => statements.includes('invalid'));
        if (section.end === 'throws') expect(outcome).toBe(FAILURE);
        else if (mayAbort && outcome !== 'ok') expect(outcome).toMatchObject({ outcome: 'rolledBack' });
        else expect(outcome).toBe('ok');

        if (words.length > 1) endsWithWrites.add(outcome === 'ok');
      }

      const expected = results.flatMap(({ words, outcome }) => (outcome === 'ok' ? words : []));
      expect(new Set(await on().written())).toEqual(new Set(expected));
    });

    await fc.assert(property, { numRuns, endOnFailure: true });
    expect(endsWithWrites).toEqual(new Set([true, false]));
  });
});
