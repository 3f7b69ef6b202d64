import { ClockBound } from '../../../../lib/backends/redis/clock-bound';
import { FakeClock } from '../../../../lib/testing';

/** The true offset of the clocks (local time minus server time), in ms. The estimated lower bound must never exceed it. */
const AHEAD = -1_000_000;

function start() {
  const clock = new FakeClock();
  return { clock, bound: new ClockBound(clock), server: () => clock.now() - AHEAD };
}

test('the bound is unknown before the first reply', () => {
  expect(start().bound.value).toBeUndefined();
});

test('the bound counts from the sending of a request, not from its reply', async () => {
  const { clock, bound, server } = start();
  const sentAt = clock.now();
  await clock.advance(40);
  const time = server();
  await clock.advance(60);
  bound.update(sentAt, time);
  expect(bound.value).toBe(AHEAD - 40);
});

test('the fastest request sets the bound, until it is so old that a slower one is more precise', async () => {
  const { clock, bound, server } = start();
  bound.update(clock.now(), server());
  await clock.advance(1_000);
  bound.update(clock.now() - 30, server());
  expect(bound.value).toBe(AHEAD - 10);
  bound.update(clock.now() - 5, server());
  expect(bound.value).toBe(AHEAD - 5);
});

test('the bound stays correct while the clocks drift apart by less than 1 %', async () => {
  const { clock, bound, server } = start();
  const learnt = clock.now();
  bound.update(clock.now(), server());
  for (let i = 0; i < 100; i++) {
    await clock.advance(100);
    const truth = AHEAD - (clock.now() - learnt) * 0.009; // the server's clock runs 0.9 % faster than the local clock
    expect(bound.value!).toBeLessThan(truth);
  }
});

test('the bound becomes unknown when a message shows that the server clock was set forward', async () => {
  const { clock, bound, server } = start();
  bound.update(clock.now(), server());
  await clock.advance(10);
  bound.check(server());
  expect(bound.value).toBeDefined();
  bound.check(server() + 60_000);
  expect(bound.value).toBeUndefined();
});

test('a reply that contradicts the bound sets a new one', () => {
  const { clock, bound, server } = start();
  bound.update(clock.now(), server());
  bound.update(clock.now(), server() + 60_000);
  expect(bound.value).toBe(AHEAD - 60_000);
});

test('after the server clock was set back, leases seem to end too early until the next reply', () => {
  const { clock, bound, server } = start();
  const setBack = (): number => server() - 60_000;
  bound.update(clock.now(), server());
  expect(setBack() + bound.value!).toBe(clock.now() - 60_000);
  bound.update(clock.now(), setBack());
  expect(setBack() + bound.value!).toBe(clock.now());
});
