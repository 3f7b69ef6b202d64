// A child process of replaced-promise.test.ts.
import './bluebird';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService } from '../../../lib/core/lock-service';
import { type BackendChoice, makeBackend } from '../../support/processes/backend-choice';

const choice = JSON.parse(process.argv[2]!) as BackendChoice;
const ttl = 6_000;
const warn = (): void => undefined; // a slow store can cause a warning, and the test expects no output on stderr
const options = { ttl, waitTimeout: '60s', warn };
const [one, other] = [1, 2].map(() => new LockService({ backend: makeBackend(choice), ...options }));

async function main(): Promise<void> {
  let next: Promise<number> | undefined;
  const [wasHeld, end] = await one!.run('k', async (lock) => {
    next = other!.run('k', () => Date.now());
    await sleep(ttl + 2_000); // without a renewal, the other service would have the lock by then
    return [lock.held, Date.now()] as const;
  });
  process.send!({ wasHeld, wasApart: (await next!) >= end });
  await Promise.all([one!.close(), other!.close()]);
  process.disconnect!();
}
void main();
