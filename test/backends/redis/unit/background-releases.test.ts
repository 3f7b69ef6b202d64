import { BackgroundReleases } from '../../../../lib/backends/redis/background-releases';
import type { Batcher } from '../../../../lib/backends/redis/batcher';
import { unavailable } from '../../../../lib/backends/redis/connection/failures';
import { FakeClock } from '../../../../lib/testing';

const TTL = 30_000;

/** Creates `BackgroundReleases` and adds one claim with no request in flight. The claim's release is sent through `request`. */
function releaseWith(request: () => Promise<never>, clock: FakeClock): BackgroundReleases {
  const releases = new BackgroundReleases(
    { request, topology: { hasSeveralSlots: false } } as unknown as Batcher,
    clock,
  );
  releases.add({ key: 'k', id: 'h', ttl: TTL }, Promise.resolve());
  return releases;
}

/** Returns how often a release is sent within 10 s if it always fails with this cause. */
async function triesWith(cause?: Error): Promise<number> {
  const clock = new FakeClock();
  let tries = 0;
  const request = (): Promise<never> => {
    tries++;
    return Promise.reject(unavailable('Redis did not answer within 2000 ms', cause));
  };
  const releases = releaseWith(request, clock);
  await clock.advance(10_000);
  releases.close();
  await clock.advance(TTL);
  expect(releases.isEmpty).toBe(true);
  return tries;
}

const replyError = (text: string): Error => Object.assign(new Error(text), { name: 'a' }); // the name is mangled, as in minified code

test.each([
  undefined,
  new Error('connect ECONNREFUSED 127.0.0.1:6379'),
  new Error('connect EHOSTUNREACH 10.0.0.7:6379'),
  new Error('connect ENETUNREACH 10.0.0.7:6379'),
  new Error('getaddrinfo ENOTFOUND redis'),
  new Error('getaddrinfo EAI_AGAIN redis'),
  new Error('Command timed out'),
  new Error('All sentinels are unreachable. Retrying from scratch after 10ms.'),
  new AggregateError([new Error('connect ECONNREFUSED ::1:6379')]),
  replyError('LOADING Redis is loading the dataset in memory'),
  replyError("READONLY You can't write against a read only replica."),
  replyError('MISCONF Redis is configured to save RDB snapshots'),
  replyError('NOPERM this user has no permissions'),
])('a release that failed with %p is retried', async (cause) => {
  expect(await triesWith(cause)).toBeGreaterThan(5);
});

test('the pause between retries of a release doubles, up to 2 s', async () => {
  const clock = new FakeClock();
  const times: number[] = [];
  const start = clock.now();
  const releases = releaseWith(() => {
    times.push(clock.now() - start);
    return Promise.reject(unavailable('Redis did not answer'));
  }, clock);
  await clock.advance(8_000);
  releases.close();
  expect(times).toEqual([0, 250, 750, 1_750, 3_750, 5_750, 7_750]);
});

test('a release is no longer retried when its claim must have expired', async () => {
  const clock = new FakeClock();
  const releases = releaseWith(() => Promise.reject(unavailable('Redis did not answer within 2000 ms')), clock);
  await clock.advance(2 * TTL + 2_000);
  expect(releases.isEmpty).toBe(true);
});

test.each([
  ['a single server', false, ['old', 'new']],
  ['a Cluster', true, ['new']],
])('a reconnection to %s repeats these releases', async (_, hasSeveralSlots, repeated) => {
  const clock = new FakeClock();
  const request = jest.fn().mockResolvedValue({});
  const releases = new BackgroundReleases({ request, topology: { hasSeveralSlots } } as unknown as Batcher, clock);
  releases.remember({ key: 'k', id: 'old', ttl: TTL }, clock.now());
  await clock.advance(10_000);
  releases.remember({ key: 'k', id: 'new', ttl: TTL }, clock.now());

  releases.repeat();
  expect(request.mock.calls.map(([, args]) => args)).toEqual(repeated.map((id) => ['release', id]));
});

test('an error about several addresses is described by the first of them', () => {
  const cause = new AggregateError([new Error('connect ECONNREFUSED ::1:6379'), new Error('another')]);
  expect(unavailable('Redis did not answer', cause).message).toBe(
    'Redis did not answer: connect ECONNREFUSED ::1:6379.',
  );
});

test('a claim is released only after its last request, which would otherwise acquire the lock', async () => {
  const clock = new FakeClock();
  const request = jest.fn().mockResolvedValue({});
  const releases = new BackgroundReleases(
    { request, topology: { hasSeveralSlots: false } } as unknown as Batcher,
    clock,
  );
  let fail!: (error: Error) => void;
  releases.add({ key: 'k', id: 'h', ttl: TTL }, new Promise((_, reject) => (fail = reject)));
  await clock.advance(1_000);
  expect(request).not.toHaveBeenCalled();
  fail(new Error('the connection has ended'));
  await clock.advance(0);
  expect(request.mock.calls).toEqual([[expect.anything(), ['release', 'h']]]);
});
