import type { LockBackend } from '../../../lib/core/backend';
import type { ConnectingBackend, LockStore } from '../../../lib/backends/kit/connecting-backend';
import type { Process } from '../process';
import { EPOCH, type World } from '../world';

/** The unexpired holders of one lock: for each holder ID, the remaining time of its lease in ms. Empty if the lock has only waiters. */
export type StoredLock = ReadonlyMap<string, number>;

/** A simulated store. */
export abstract class Store {
  commandTimeout = 2_000;
  /** The end of an outage, during which connections are refused. */
  downUntil = 0;
  /** By how much the store's clock is ahead, in ms. */
  clockOffset = 0;

  constructor(readonly world: World) {}

  /** The store's time, in µs since 1970. */
  get micros(): number {
    return EPOCH * 1_000 + Math.floor((this.world.now + this.clockOffset) * 1_000);
  }

  /** Creates the real backend of the process, connected to this store. */
  abstract connect(owner: Process): LockBackend;
  /** Returns the locks that have holders or waiters, by key, or `undefined` if the store does not expose them. */
  abstract locks(): ReadonlyMap<string, StoredLock> | undefined;
  /** Discards the writes of the last `ms` milliseconds, to simulate data loss. */
  abstract lose(ms: number): void;

  refuses(owner: Process): boolean {
    return this.world.now < Math.max(owner.until.refuse, this.downUntil);
  }
}

/** Wraps a `LockStore` as the built-in backends do. */
export function backendOf({ copy }: Process, name: string, open: () => Partial<LockStore>): LockBackend {
  const path = 'backends/kit/connecting-backend';
  const Backend = copy.get<typeof ConnectingBackend>(path, 'ConnectingBackend');
  return new Backend(name, open as () => LockStore, copy.get(path, 'EVERY_FEATURE'));
}

/** A map that can restore its earlier states. Its values must be immutable. */
export class VersionedMap<T> extends Map<string, T> {
  readonly #undo: (readonly [time: number, key: string, value: T | undefined])[] = [];

  constructor(private readonly world: World) {
    super();
  }

  /** Sets the value, or deletes the key if the value is `undefined`. */
  put(key: string, value: T | undefined): void {
    this.#undo.push([this.world.now, key, this.get(key)]);
    if (value === undefined) this.delete(key);
    else this.set(key, value);
  }

  /** Returns a copy without the changes after `time`. */
  asOf(time: number): VersionedMap<T> {
    const copy = new VersionedMap<T>(this.world);
    for (const [key, value] of this) copy.set(key, value);
    for (const [at, key, value] of [...this.#undo].reverse()) if (at > time) copy.put(key, value);
    copy.#undo.splice(0, Infinity, ...this.#undo.filter(([at]) => at <= time));
    return copy;
  }
}
