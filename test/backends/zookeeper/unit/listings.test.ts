import { type Listing, sharedInBursts } from '../../../../lib/backends/zookeeper/listings';

/** Wraps a server whose replies the test sends. The `zxid` of a reply is the number of its request. */
function scene() {
  const requests: { path: string; reply(): void; fail(error: Error): void }[] = [];
  const list = sharedInBursts(
    (path) =>
      new Promise<Listing>((resolve, fail) => {
        const zxid = requests.length;
        requests.push({ path, reply: () => resolve({ names: [], zxid, grants: 0 }), fail });
      }),
  );
  const burst = (count: number, path = '/k') => Array.from({ length: count }, async () => (await list(path)).zxid);
  return { requests, burst };
}

test('a few concurrent callers each get their own request, without a delay', () => {
  const { requests, burst } = scene();
  void [burst(8), burst(1, '/other')];
  expect(requests.map(({ path }) => path)).toEqual([...Array<string>(8).fill('/k'), '/other']);
});

test('further callers share a request, but never one that was sent before their call', async () => {
  const { requests, burst } = scene();
  const [first, second] = [burst(8), burst(100)];
  for (const request of [...requests]) request.reply();
  await Promise.all(first);
  expect(requests).toHaveLength(9);
  const third = burst(100);
  requests[8]!.reply();
  expect(new Set(await Promise.all(second))).toEqual(new Set([8]));
  requests[9]?.reply();
  expect(new Set(await Promise.all(third))).toEqual(new Set([9]));
  void burst(1);
  expect(requests).toHaveLength(11);
});

test('a failed request fails only its own callers', async () => {
  const { requests, burst } = scene();
  const [first, second] = [burst(8), burst(2)];
  for (const request of [...requests]) request.fail(new Error('no node'));
  expect((await Promise.allSettled(first)).map(({ status }) => status)).not.toContain('fulfilled');
  requests[8]!.reply();
  expect(await Promise.all(second)).toEqual([8, 8]);
});
