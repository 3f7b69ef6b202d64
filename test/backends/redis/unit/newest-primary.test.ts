import { newestOf, type PrimaryAddress, Sentinels } from '../../../../lib/backends/redis/connection/sentinels';
import { systemClock } from '../../../../lib/core/runtime/clock';

const at = (port: number, epoch: number, isDown = false): PrimaryAddress => ({ host: 'redis', port, epoch, isDown });

/** Returns the port of the primary that is chosen from these sentinel replies. `undefined` stands for a sentinel that never replies. */
const chosenBy = async (...answers: (PrimaryAddress | undefined)[]): Promise<number | undefined> => {
  const asked = answers.map((answer) => (answer ? Promise.resolve(answer) : new Promise<never>(() => undefined)));
  return (await newestOf(asked))?.port;
};

it.each<[string, (PrimaryAddress | undefined)[], number]>([
  ['the greatest epoch counts, though most name another', [at(1, 5), at(2, 6), at(1, 5)], 2],
  ['of the same epoch, the one that most name counts', [at(1, -1), at(2, -1), at(2, -1)], 2],
  ['silent ones are not waited for', [undefined, at(2, 6), undefined], 2],
  ['one that was left behind does not count', [at(1, 0), at(1, 0), at(2, 9, true)], 1],
  ['a new primary that is not reached yet counts', [at(1, 5), at(2, 6, true), at(2, 6, true)], 2],
  ['a primary that is down for all is still the only one', [at(1, 5, true), at(1, 5, true)], 1],
])('%s', async (_, answers, port) => {
  expect(await chosenBy(...answers)).toBe(port);
});

it('if no sentinel has an answer, the error of the last one counts', async () => {
  const asked = [Promise.reject(new Error('ECONNREFUSED')), Promise.reject(new Error('WRONGPASS'))];
  await expect(newestOf(asked)).rejects.toThrow('WRONGPASS');
});

/** Simulates a sentinel during a failover: `SENTINEL master` still reports port 1, while the new primary is on port 2. */
function simulated() {
  const listeners: ((text: string) => void)[] = [];
  const onSwitch = jest.fn();
  const state = ['ip', 'redis', 'port', '1', 'flags', 'master,failover_in_progress', 'config-epoch', '7'];
  const sentinels = new Sentinels({
    ...{ name: 'my main', addresses: [at(26_379, 0)], addressMap: undefined, discovers: false, onSwitch },
    connect: () => ({
      ask: (subcommand) => Promise.resolve(subcommand === 'master' ? state : ['redis', '2']),
      subscribe: (_, listener) => Promise.resolve(listeners.push(listener)),
      close: () => undefined,
    }),
  });
  return { sentinels, listeners, onSwitch };
}

it('during a failover, the promoted replica is the primary, and only a switch to another server is reported', async () => {
  const { sentinels, listeners, onSwitch } = simulated();
  expect(await sentinels.findPrimary()).toEqual({ host: 'redis', port: 2 });
  for (const text of ['my main redis 1 redis 2', 'main redis 2 redis 3']) listeners[0]!(text);
  expect(onSwitch).not.toHaveBeenCalled();
  listeners[0]!('my main redis 2 redis 3');
  expect(onSwitch).toHaveBeenCalledTimes(1);
});

it('a search fails if a sentinel reports a failover before the search ends', async () => {
  const { sentinels, listeners } = simulated();
  const search = sentinels.findPrimary();
  while (listeners.length === 0) await Promise.resolve();
  listeners[0]!('my main redis 2 redis 3');
  await expect(search).rejects.toThrow('interrupted');
});

it('reopens a lost subscription within a second, and backs off while the sentinel refuses it', async () => {
  const timers = jest.spyOn(systemClock, 'setTimeout').mockReturnValue({});
  let [isRefused, drop] = [false, (): void => undefined];
  const sentinels = new Sentinels({
    ...{ name: 'main', addresses: [at(26_379, 0)], addressMap: undefined, discovers: false, onSwitch: jest.fn() },
    connect(_, onClose) {
      drop = onClose;
      const subscribe = () => (isRefused ? Promise.reject(new Error('NOPERM')) : Promise.resolve());
      return { ask: () => Promise.resolve(['redis', '2']), subscribe, close: () => undefined };
    },
  });
  /** Triggers a reconnection by firing the most recently set timer, and returns that timer's delay. */
  async function reconnect(): Promise<number> {
    const [callback, delay] = timers.mock.lastCall!;
    callback();
    await new Promise(setImmediate);
    return delay;
  }
  try {
    await sentinels.findPrimary();
    isRefused = true;
    drop();
    const delays = [];
    for (let i = 0; i < 7; i++) delays.push(await reconnect());
    expect(delays).toEqual([500, 1_000, 2_000, 4_000, 8_000, 16_000, 16_000]);
    isRefused = false;
    await reconnect();
    drop();
    expect(await reconnect()).toBe(500);
  } finally {
    timers.mockRestore();
  }
});
