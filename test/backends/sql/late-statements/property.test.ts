// Critical sections send statements at random moments around their end, and return or throw. All use one connection.
// The seed determines the programs, but not the timing of the server's replies.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import type { DataSource } from 'typeorm';
import { managerOf } from '../../../../lib/backends/sql/transaction/manager-of';
import type { Lock } from '../../../../lib/core/lock';
import { fc } from '../../../support/properties';
import { until } from '../../../support/servers/until';
import { TRANSACTIONAL, useDatabase } from '../support';
import { afterMicrotasks, ENDS, FAILURE, LONG_TTL, openDataSource, outcomeOf, SETUPS } from './support';

const PAUSES = {
  microtask: () => Promise.resolve(),
  tick: afterMicrotasks,
  turn: () => nextTurn(),
  timer: () => sleep(1),
};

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

interface Sent {
  readonly word: string;
  readonly kind: Branch['statements'][number];
  readonly outcome: unknown;
}

/** Checks whether nestlock has rejected the statement, or TypeORM has because its query runner is released. */
function isRefused({ outcome }: Sent): boolean {
  return /was not sent|already released/.test(String(outcome));
}

/** Checks whether the branch sends its first statement before the event loop turns. */
function startsAtOnce({ pause, pauses }: Branch): boolean {
  return pauses === 0 || pause === 'microtask' || pause === 'tick';
}

/** Each program has several critical sections and needs a server, so this test runs a tenth of the usual examples. */
const numRuns = Math.ceil(fc.readConfigureGlobal().numRuns! / 10);

describe.each(SETUPS)('$name', ({ database, urlOf }) => {
  const on = useDatabase(database);
  const isPostgres = database.name === 'PostgreSQL';
  let source: DataSource;
  let count = 0;

  beforeEach(async () => {
    source = await openDataSource(on());
  });

  /** Records the outcome of each statement in `log`. */
  async function runBranch(lock: Lock, branch: Branch, log: Sent[]): Promise<void> {
    const client: { query(sql: string): Promise<unknown> } =
      branch.through === 'managerOf' ? managerOf(lock, source) : database.clientOf(lock);
    for (let i = 0; i < branch.pauses; i++) await PAUSES[branch.pause]();

    for (const kind of branch.statements) {
      const word = `unawaited ${count++}`;
      const sql = { write: write(word), slow: database.sleep(0.01), invalid: 'SELECT * FROM missing' }[kind];
      const outcome = await outcomeOf(client.query(sql));
      log.push({ word, kind, outcome });
    }
  }

  /** Returns an INSERT that also stores the name of the transaction in which it runs. */
  function write(word: string): string {
    const transaction = isPostgres ? "current_setting('test.call', true)" : '@call';
    return `INSERT INTO writes VALUES (CONCAT('${word}', ' in ', ${transaction}))`;
  }

  function nameTransaction(lock: Lock, name: string): Promise<unknown> {
    return database.through(lock, isPostgres ? `SET LOCAL test.call = '${name}'` : `SET @call = '${name}'`);
  }

  /** Checks that the lock's transaction sees no uncommitted write of an earlier critical section. */
  async function expectCleanStart(lock: Lock): Promise<void> {
    const rows = await database.through(lock, 'SELECT word FROM writes');
    const visible = rows.map(({ word }) => word);
    expect(await on().written()).toEqual(expect.arrayContaining(visible));
  }

  it.each(TRANSACTIONAL)('%s: a write is stored with its lock or not at all, and a branch whole', async (strategy) => {
    const locks = await on().service({ url: await urlOf(on()), strategy, maxConnections: 1 }, LONG_TTL);
    const seen = new Set<string>();

    const property = fc.asyncProperty(programs, async (program) => {
      await on().query('DELETE FROM writes');
      let runningBranches = 0;

      const calls = program.map(async (section, i) => {
        const name = `call ${count++}`;
        const logs = section.branches.map((): Sent[] => []);
        const running = locks.run(`key:${i}`, async (lock) => {
          await expectCleanStart(lock);
          await nameTransaction(lock, name);
          await database.through(lock, write('awaited'));
          for (const [j, branch] of section.branches.entries()) {
            runningBranches++;
            void runBranch(lock, branch, logs[j]!).then(() => runningBranches--);
          }
          if (section.end === 'throws') throw FAILURE;
        });

        const outcome = await outcomeOf(running);
        const endedInTime = logs.flat();
        return { section, name, logs, outcome, endedInTime };
      });
      const results = await Promise.all(calls);
      await until('all statements to settle', () => runningBranches === 0);

      const expected: string[] = [];
      for (const { section, name, logs, outcome, endedInTime } of results) {
        const sent = logs.flat().filter((statement) => !isRefused(statement));
        const writes = sent.filter((statement) => statement.kind === 'write' && statement.outcome === 'ok');
        const isAborted = isPostgres && sent.some(({ kind }) => kind === 'invalid');

        if (section.end === 'throws') expect(outcome).toBe(FAILURE);
        else if (isAborted) expect(outcome).toMatchObject({ outcome: 'rolledBack' });
        else expect(outcome).toBe('ok');

        if (writes.length > 0) seen.add(outcome === 'ok' ? 'committed' : 'rolled back');
        if (logs.flat().some(isRefused)) seen.add('refused');
        if (outcome !== 'ok') continue;

        expect(endedInTime).toEqual(expect.arrayContaining(sent));
        for (const [j, branch] of section.branches.entries()) {
          const log = logs[j]!;
          const isTooLate = !startsAtOnce(branch) && isRefused(log[0]!);
          expect(log.filter(isRefused)).toEqual(isTooLate ? log : []);
        }
        expected.push(`awaited in ${name}`, ...writes.map(({ word }) => `${word} in ${name}`));
      }
      expect(new Set(await on().written())).toEqual(new Set(expected));
    });

    await fc.assert(property, { numRuns, endOnFailure: true });
    expect(seen).toEqual(new Set(['committed', 'rolled back', 'refused']));
  });
});
