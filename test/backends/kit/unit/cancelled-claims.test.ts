// A cancelled claim is released repeatedly, because a delayed request may still acquire its lock.
import { setImmediate } from 'node:timers/promises';
import { CancelledClaims } from '../../../../lib/backends/kit/lease/cancelled-claims';
import type { LeaseRow } from '../../../../lib/backends/kit/lease/row';
import type { LeaseRows } from '../../../../lib/backends/kit/lease/rows';
import type { RowClaim } from '../../../../lib/backends/kit/row-names';
import { FakeClock } from '../../../../lib/testing';

const DEADLINE = 30_000;

/** A database without rows, and a process that cancels claims on it. */
class Scene {
  readonly clock = new FakeClock();
  readonly rows = new Map<string, Pick<LeaseRow, 'holder' | 'shared'>>();
  requests = 0;
  isDown = false;
  readonly #start = this.clock.now();

  readonly #release = async ({ row }: RowClaim): Promise<boolean> => {
    await this.#send();
    return this.rows.delete(row);
  };

  readonly #readAll = async () => {
    await this.#send();
    return new Map(this.rows);
  };

  readonly cancelled = new CancelledClaims(
    {
      context: { clock: this.clock, commandTimeout: 2_000, dialect: { isRefusal: () => false } },
      send: (run: (statements: object) => unknown) => run({ readAll: this.#readAll }),
    } as unknown as LeaseRows,
    this.#release,
  );

  /** Cancels `count` claims, one in each millisecond. Claim 7 has the row "7" and the holder "holder7". */
  async cancel(count: number): Promise<void> {
    for (let i = 0; i < count; i++) {
      void this.cancelled.releaseUntil({ row: String(i), holder: `holder${i}` } as RowClaim, this.#start + DEADLINE);
      await this.clock.advance(1);
    }
  }

  /** Advances the clock in steps, because batches are formed in a real turn of the event loop. */
  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 100) {
      await this.clock.advance(100);
      await setImmediate();
    }
  }

  async #send(): Promise<void> {
    this.requests++;
    await Promise.resolve();
    if (this.isDown) throw new Error('ECONNREFUSED');
  }
}

test('a lone claim is released twice per second until its deadline', async () => {
  const scene = new Scene();
  await scene.cancel(1);
  await scene.pass(2 * DEADLINE);
  expect(scene.requests).toBe(60);
});

test('100 claims need two requests in each round', async () => {
  const scene = new Scene();
  await scene.cancel(100);
  scene.requests = 0;
  await scene.pass(5_000);
  expect(scene.requests).toBe(20);
});

test.each([
  ['an exclusive', { holder: 'holder7', shared: {} }],
  ['a shared', { holder: null, shared: { holder7: [1, 1, null] } }],
] as const)('%s lease that is acquired shortly before the deadline is released in the next round', async (_, row) => {
  const scene = new Scene();
  await scene.cancel(100);
  await scene.pass(DEADLINE - 2_000);

  scene.rows.set('7', row);
  await scene.pass(600);
  expect(scene.rows.size).toBe(0);
});

test('claims are released in the first round after an outage', async () => {
  const scene = new Scene();
  scene.isDown = true;
  for (let i = 0; i < 100; i++) scene.rows.set(String(i), { holder: `holder${i}`, shared: {} });
  await scene.cancel(100);
  await scene.pass(20_000);

  scene.isDown = false;
  await scene.pass(600);
  expect(scene.rows.size).toBe(0);
});

test('no request is sent after stop', async () => {
  const scene = new Scene();
  await scene.cancel(5);
  scene.cancelled.stop();
  await scene.pass(2_000);
  expect(scene.requests).toBe(5);
});
