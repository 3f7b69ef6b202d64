import { type NotificationTransport, Notifications } from '../../../../lib/backends/kit/notifications';
import { Timeouts } from '../../../../lib/backends/kit/timeouts';
import { FakeClock } from '../../../../lib/testing';

const times = { timeout: 100, afterSuccess: 5_000, afterFailure: 1_000 };

let emitWarning: jest.SpiedFunction<typeof process.emitWarning>;
beforeEach(() => (emitWarning = jest.spyOn(process, 'emitWarning').mockReturnValue()));
afterEach(() => emitWarning.mockRestore());

/** Starts `Notifications` on a stub transport that has waiters. The first test notification arrives only when `deliver` is called. */
async function started() {
  const clock = new FakeClock();
  const scene = { hasWaiters: true, sent: [] as string[], changes: [] as boolean[] };
  const line: NotificationTransport = {
    ...{ store: 'The store', times, hasWaiters: () => scene.hasWaiters, listen: async () => true },
    send: async (text) => scene.sent.push(text),
    onFailure: (_, isRepeated) => (isRepeated ? 'Mend it' : undefined),
    onChange: () => scene.changes.push(notifications.areWorking),
  };
  const notifications = new Notifications(line, clock, new Timeouts(clock));
  const deliver = async (text = scene.sent.at(-1)!): Promise<void> => {
    expect(notifications.isEcho(text)).toBe(true);
    await clock.advance(0);
  };
  notifications.start();
  await clock.advance(0);
  return { clock, scene, notifications, deliver };
}

test('notifications count as working from the arrival of one, until one is missing; waiters hear of both', async () => {
  const { clock, scene, notifications, deliver } = await started();
  expect(notifications.isEcho('for a waiter')).toBe(false);
  expect(notifications.areWorking).toBe(false);
  await deliver();
  await clock.advance(times.afterSuccess + times.timeout - 1);
  expect(scene.changes).toEqual([true]);
  await clock.advance(1);
  expect(scene.changes).toEqual([true, false]);
});

test('a notification of an earlier test, or from before the end of a connection, proves nothing', async () => {
  const { clock, scene, notifications, deliver } = await started();
  notifications.onDisconnect();
  await deliver();
  await clock.advance(times.afterFailure);
  await deliver(scene.sent[0]);
  expect([scene.sent.length, scene.changes]).toEqual([2, []]);
  await deliver();
  notifications.onDisconnect();
  expect(scene.changes).toEqual([true, false]);
});

test.each(['is silent', 'ends the connection'])('there is one warning if the store %s again and again', async (how) => {
  const { clock, scene, notifications } = await started();
  for (let i = 0; i < 3; i++) {
    if (how === 'is silent') await clock.advance(times.timeout);
    else notifications.onDisconnect();
    expect(emitWarning).toHaveBeenCalledTimes(Math.min(i, 1));
    await clock.advance(times.afterFailure);
  }
  expect(scene.sent).toHaveLength(4);
  expect(emitWarning.mock.calls[0]![0]).toMatch(/^Notifications from The store do not arrive \(.+\), .* Mend it\.$/);
});

test('nothing is tested without waiters, so the next one does not rely on an old test', async () => {
  const { clock, scene, notifications, deliver } = await started();
  await deliver();
  scene.hasWaiters = false;
  await clock.advance(10 * times.afterSuccess);
  expect(scene.sent).toHaveLength(1);
  notifications.start();
  await clock.advance(0);
  expect([scene.sent.length, notifications.areWorking]).toEqual([2, false]);
});

test('the end gives up a test without a warning, and a late waiter starts none', async () => {
  const { clock, scene, notifications } = await started();
  notifications.close();
  notifications.start();
  await clock.advance(10 * times.afterSuccess);
  expect([scene.sent.length, scene.changes, clock.pending]).toEqual([1, [], 0]);
  expect(emitWarning).not.toHaveBeenCalled();
});
