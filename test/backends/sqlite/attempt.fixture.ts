// A child process of support.ts. It may have fewer privileges than the test, or see other file systems.
import { sqliteBackend } from '../../../lib/backends/sqlite';
import { LockService } from '../../../lib/core/lock-service';

/** The outcome of opening the backend and acquiring a lock. Each error is `name: message`, or `undefined` if that step succeeded. */
export interface Attempt {
  readonly atBoot: string | undefined;
  readonly ofLock: string | undefined;
  /** The warnings at startup. */
  readonly warnings: readonly string[];
}

async function main(): Promise<void> {
  const warnings: string[] = [];
  const [, , file = '', option] = process.argv;
  const backend = sqliteBackend({ file, commandTimeout: '1s', locationWarning: option === '--location-warning' });
  const locks = new LockService({ backend, warn: (message) => warnings.push(message) });
  const errorOf = (work: Promise<unknown>): Promise<string | undefined> => {
    return work.then(
      () => undefined,
      ({ name, message }: Error) => `${name}: ${message}`,
    );
  };
  const atBoot = await errorOf(locks.open());
  const ofLock = await errorOf(locks.run('k', () => undefined));
  await locks.close();
  process.send!({ atBoot, ofLock, warnings } satisfies Attempt, () => process.disconnect!());
}

void main();
