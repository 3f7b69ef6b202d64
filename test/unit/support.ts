import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { provableUntil } from '../../lib/core/backend';
import type { LockEvent } from '../../lib/core/holding/events';
import type { LockKey } from '../../lib/core/input/key';
import type { Lock } from '../../lib/core/lock';
import { LockService, type LockServiceInit } from '../../lib/core/lock-service';
import type { RunOptions } from '../../lib/core/options';
import { memoryBackend } from '../../lib/backends/memory/memory.backend';
import { FakeClock } from '../../lib/testing/fake-clock';
import { ScriptedBackend } from './scripted-backend';

/** The default ttl of the services in these tests, in ms. */
export const TTL = 30_000;

/** Returns how long a lease with this ttl is provably held, in ms. */
export const validity = (ttl = TTL): number => provableUntil(0, ttl);

type Init = Partial<LockServiceInit>;

/** Creates a service with the memory backend and a fake clock. */
export function withMemory(init: Init = {}) {
  const clock = new FakeClock();
  const backend = memoryBackend({ clock });
  return { clock, backend, ...service({ backend, ...init }) };
}

/** Creates a service with a `ScriptedBackend` and a fake clock. */
export function withScript({ attempts, ...init }: Init & { attempts?: number } = {}) {
  const clock = new FakeClock();
  const backend = new ScriptedBackend(clock, attempts === undefined ? {} : { attempts });
  return { clock, backend, ...service({ backend, ...init }) };
}

function service(init: Init & Pick<LockServiceInit, 'backend'>) {
  const warnings: string[] = [];
  return { warnings, locks: new LockService({ warn: (message) => warnings.push(message), ...init }) };
}

/** Exposes the state and the result of a promise synchronously. */
export class Tracked<T> {
  state: 'pending' | 'fulfilled' | 'rejected' = 'pending';
  value: T | undefined;
  error: any;

  constructor(promise: Promise<T>) {
    promise.then(
      (value) => {
        this.state = 'fulfilled';
        this.value = value;
      },
      (error: unknown) => {
        this.state = 'rejected';
        this.error = error;
      },
    );
  }
}

export function track<T>(promise: Promise<T>): Tracked<T> {
  return new Tracked(promise);
}

/** A `run()` call whose critical section lasts until the test calls `finish()` or `fail()`. */
export class Section extends Tracked<unknown> {
  readonly body: { lock: Lock | undefined; finish: (value: unknown) => void; fail: (error: unknown) => void };

  constructor(locks: LockService, key: LockKey, options?: RunOptions) {
    const body: Section['body'] = { lock: undefined, finish: () => {}, fail: () => {} };
    const ended = new Promise((resolve, reject) => {
      body.finish = resolve;
      body.fail = reject;
    });
    ended.catch(() => {});
    super(
      locks.run(
        key,
        (lock) => {
          body.lock = lock;
          return ended;
        },
        options,
      ),
    );
    this.body = body;
  }

  get isRunning(): boolean {
    return this.body.lock !== undefined && this.state === 'pending';
  }

  get lock(): Lock {
    if (!this.body.lock) throw new Error('the body has not started');
    return this.body.lock;
  }

  finish(value?: unknown): void {
    this.body.finish(value);
  }

  fail(error: unknown): void {
    this.body.fail(error);
  }
}

export function begin(locks: LockService, key: LockKey, options?: RunOptions): Section {
  return new Section(locks, key, options);
}

/** Returns a promise, `opened`, that resolves when the test calls `open()`. */
export function gate(): { readonly opened: Promise<void>; open: () => void } {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { opened, open };
}

export type Published = LockEvent & { channel: string };

const CHANNELS = ['acquire', 'contended', 'renew', 'lost', 'release', 'release-failed'];

/** Runs `body` and records the lock events that are published on the diagnostics channels meanwhile. */
export async function recordEvents(body: (events: Published[]) => Promise<void>): Promise<void> {
  const events: Published[] = [];
  const listeners = CHANNELS.map((channel) => {
    const listener = (event: unknown) => {
      // Ignores events from other test files, which arrive here because diagnostics channels are shared by the whole process.
      if (!(event instanceof Object)) return;
      const { fence } = event as LockEvent; // read explicitly, because spreading the event does not copy `fence`
      events.push({ channel, ...(event as LockEvent), ...(fence !== undefined && { fence }) });
    };
    return [`nestlock:${channel}`, listener] as const;
  });
  for (const [name, listener] of listeners) subscribe(name, listener);
  try {
    await body(events);
  } finally {
    for (const [name, listener] of listeners) unsubscribe(name, listener);
  }
}

/** Returns an AbortController that counts the listeners of its signal. */
export function countingController(): AbortController & { readonly listeners: number } {
  const controller = new AbortController() as AbortController & { listeners: number };
  const { signal } = controller;
  let listeners = 0;
  const add = signal.addEventListener.bind(signal);
  const remove = signal.removeEventListener.bind(signal);
  signal.addEventListener = (...args: Parameters<typeof add>) => {
    listeners++;
    add(...args);
  };
  signal.removeEventListener = (...args: Parameters<typeof remove>) => {
    listeners--;
    remove(...args);
  };
  Object.defineProperty(controller, 'listeners', { get: () => listeners });
  return controller;
}
