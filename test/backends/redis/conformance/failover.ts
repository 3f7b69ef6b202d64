import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { redisBackend } from '../../../../lib/backends/redis';
import { LockLostError } from '../../../../lib/core/errors';
import type { Lock } from '../../../../lib/core/lock';
import { LockService } from '../../../../lib/core/lock-service';
import { until } from '../../../support/servers/until';
import type { RedisDeployment } from './harness';

/** The ttl of the locks, in ms. Longer than a failover takes. */
const TTL = 6_000;

/**
 * Runs a failover while one service holds a lock and two others wait for it, each with its own backend. Expects that the holder
 * keeps the lock or gets a `LockLostError`, and that the waiters then get the lock in turn, with increasing fencing tokens.
 * Unhandled rejections need no check here, since they fail the test anyway.
 */
export async function expectSafeFailover(place: RedisDeployment, failover: () => Promise<unknown>): Promise<void> {
  const processes = [1, 2, 3].map(() => {
    const backend = redisBackend({ commandTimeout: '30s', ...place.reach((server) => server) });
    return new LockService({
      backend,
      prefix: '',
      ttl: TTL,
      waitTimeout: Infinity,
      shutdownTimeout: 0,
      warn: () => {},
    });
  });
  const key = `failover:${process.hrtime.bigint()}`;
  const locks: Lock[] = [];
  const enter = (lock: Lock): void => {
    assert.ok(!locks.some(({ held }) => held), 'expected nobody else to hold the lock');
    locks.push(lock);
  };
  try {
    const [first, ...others] = processes;
    let finish!: () => void;
    const finished = new Promise<void>((resolve) => (finish = resolve));
    const holding = first!.run(key, async (lock) => {
      enter(lock);
      await finished;
      lock.assertHeld();
    });
    const holderOutcome = holding.then(
      () => 'kept',
      (error: unknown) => error,
    );
    await until('the first holder', () => locks.length === 1);
    const waiting = others.map((each) => each.run(key, async (lock) => enter(lock)));
    await sleep(200);

    await failover();
    await sleep(TTL / 2); // long enough for the holder to renew and for the waiters to retry
    const kept = locks[0]!.held;
    finish();
    const outcome = await holderOutcome;
    // If the lock was not replicated to the new primary, the holder may learn of the loss only when it releases.
    assert.ok(
      (kept && outcome === 'kept') || outcome instanceof LockLostError,
      `expected the truth, got ${String(outcome)}`,
    );
    await Promise.all(waiting);
    const tokens = locks.map(({ fencingToken }) => fencingToken);
    assert.equal(tokens.length, 3);
    assert.ok(tokens[0]! < tokens[1]! && tokens[1]! < tokens[2]!, `expected tokens to increase, got ${tokens}`);
  } finally {
    await Promise.all(processes.map((each) => each.close()));
  }
}
