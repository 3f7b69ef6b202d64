// A child process of once.test.ts: runs each task with `once`, and appends its observations to a history file.
import { subscribe } from 'node:diagnostics_channel';
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { createConnection } from 'mysql2/promise';
import { Client } from 'pg';
import { LockService } from '../../../lib/core/lock-service';
import { killAfterStatements } from '../../support/processes/kill-after-statements';
import {
  type BackendChoice,
  makeBackend,
  type Transaction,
  transactionOf,
} from '../../support/processes/backend-choice';

export interface Workload {
  readonly backend: BackendChoice;
  /**
   * How a task runs. `lease` only logs the task. `section` inserts a row in the lock's transaction. `within` inserts a row in an
   * application transaction that calls `acquireWithin`.
   */
  readonly how: 'lease' | 'section' | 'within';
  /** The number of the first task to run. Default: 1. */
  readonly first?: number;
  /** The number of the last task to run. */
  readonly tasks: number;
  readonly history: string;
  /** Kills the process after this number of SQL statements: see `killAfterStatements`. */
  readonly killAfterStatements?: number;
}

export type HistoryEntry =
  | { readonly what: 'began' | 'ended'; readonly task: number; readonly at: number; readonly held: boolean }
  | { readonly what: 'done'; readonly task: number; readonly at: number; readonly ran: boolean };

const {
  backend,
  how,
  first = 1,
  tasks,
  history,
  killAfterStatements: death,
} = JSON.parse(process.argv[2]!) as Workload;
if (death) killAfterStatements(death);
const locks = new LockService({ backend: makeBackend(backend), ttl: '2s', waitTimeout: Infinity });
const file = openSync(history, 'a');
const once = '1h';

/** Logs an event synchronously, since the process may be killed right after. `at` is in ms, on the clock that all processes share. */
function write(seen: { what: HistoryEntry['what']; task: number; ran?: boolean; held?: boolean }): void {
  writeSync(file, `${JSON.stringify({ ...seen, at: Number(process.hrtime.bigint()) / 1e6 })}\n`);
}

/** Sometimes pauses this process between the acquisition and the critical section, for longer than the TTL. */
if (how === 'lease') {
  subscribe('nestlock:acquire', () => {
    if (Math.random() < 0.1) setImmediate(() => process.kill(process.pid, 'SIGSTOP'));
  });
}

const insert = (task: number): string => `INSERT INTO work (task) VALUES (${task})`;
const randomDelay = (): Promise<void> => sleep(Math.random() * 100);

async function connect(): Promise<Transaction & { end(): Promise<unknown> }> {
  const url = (backend[1] as { url: string }).url;
  if (backend[0] === 'mysql') return createConnection(url);
  const client = new Client(url);
  client.on('error', () => undefined);
  await client.connect();
  return client;
}

async function inOwnTransaction(task: number): Promise<boolean> {
  const client = await connect();
  try {
    await client.query('START TRANSACTION');
    const { done } = await locks.acquireWithin(client, `task:${task}`, { once });
    if (!done) await client.query(insert(task));
    await randomDelay();
    await client.query('COMMIT');
    return !done;
  } finally {
    await client.end().catch(() => undefined);
  }
}

async function perform(task: number): Promise<boolean> {
  if (how === 'within') return inOwnTransaction(task);
  const { ran } = await locks.once(
    `task:${task}`,
    async (lock) => {
      write({ what: 'began', task, held: lock.held });
      if (how === 'section') await transactionOf(backend, lock).query(insert(task));
      await randomDelay();
      write({ what: 'ended', task, held: lock.held });
    },
    { remember: once },
  );
  return ran;
}

async function main(): Promise<void> {
  for (let task = first; task <= tasks; task++) {
    for (let isDone = false; !isDone;) {
      try {
        write({ what: 'done', task, ran: await perform(task) });
        isDone = true;
      } catch {
        await sleep(20); // the connection or the lock was lost while this process was paused
      }
    }
  }
  await locks.close();
}

/** Exits when the parent process is gone. */
const abandoned = (): void => process.exit(1);
process.on('disconnect', abandoned);
void main().then(() => process.off('disconnect', abandoned).disconnect!());
