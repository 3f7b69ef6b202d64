import type { OwnRedisClient } from '../../../../lib/backends/redis/connection/client';
import { ConnectionProbe } from '../../../../lib/backends/redis/connection/probe';
import * as runtime from '../../../../lib/core/runtime/clock';
import { FakeClock } from '../../../../lib/testing';

const TIMEOUT = 500;

afterEach(() => jest.restoreAllMocks());

/** Probes a connection that never answers the probe, while replies arrive for 5 s. Returns when the connection was replaced. */
async function replacedAt(sentAt: (now: number) => number): Promise<number | undefined> {
  const clock = new FakeClock();
  jest.spyOn(runtime.systemClock, 'now').mockImplementation(() => clock.now());
  jest.spyOn(runtime.systemClock, 'setTimeout').mockImplementation((callback, ms) => clock.setTimeout(callback, ms));
  const start = clock.now();
  let time: number | undefined;
  const client = { status: 'ready', info: () => new Promise(() => {}), disconnect: () => (time = clock.now() - start) };
  const probe = new ConnectionProbe(client as unknown as OwnRedisClient, TIMEOUT);
  probe.check();
  for (let elapsed = 100; elapsed <= 6_000; elapsed += 100) {
    await clock.advance(100);
    await new Promise(setImmediate);
    if (elapsed <= 5_000) probe.onReply(start + sentAt(elapsed));
  }
  return time;
}

test('a connection is kept for as long as it works through a backlog', async () => {
  expect(await replacedAt(() => -1)).toBe(5_000 + TIMEOUT);
});

test('replies from other nodes of a Cluster, to later commands, do not keep a silent connection', async () => {
  expect(await replacedAt((now) => now - 1)).toBe(TIMEOUT);
});
