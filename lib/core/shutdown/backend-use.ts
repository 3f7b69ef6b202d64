import type { LockBackend } from '../backend';
import { inAllCopies } from '../runtime/copies';

/** The state of one backend. Several services can share it, even in different applications of one process. */
interface BackendState {
  readonly users: Set<BackendUse>;
  opening?: Promise<void | string> | undefined;
  closing?: Promise<void> | undefined;
  /** Whether the backend was closed and has not been used since. */
  isClosed: boolean;
}

const backends = inAllCopies('backends', () => new WeakMap<LockBackend, BackendState>());

/** Checks whether several services use the backend. */
export function hasSeveralUsers(backend: LockBackend): boolean {
  const users = backends.get(backend)?.users.size ?? 0;
  return users > 1;
}

/**
 * Registers one service as a user of a backend. The backend is opened for its first user and closed when its last user
 * leaves. A service whose `open()` failed is unregistered, since it may never call `leave()`. It is registered again as
 * soon as it acquires a lock.
 */
export class BackendUse {
  readonly #state: BackendState;

  constructor(private readonly backend: LockBackend) {
    this.#state = backends.getOrInsert(backend, { users: new Set(), isClosed: false });
    this.join();
  }

  /** Registers this service as a user of the backend. Call it before each use. */
  join(): void {
    this.#state.users.add(this);
    this.#state.isClosed = false;
  }

  /**
   * Opens the backend once. Only the first caller receives the backend's warning.
   * Can be called again after a rejection.
   */
  async open(): Promise<string | undefined> {
    this.join();
    const { opening } = this.#state;
    try {
      const warning = await (opening ?? this.#open());
      return !opening && typeof warning === 'string' ? warning : undefined;
    } catch (error) {
      this.#state.users.delete(this);
      throw error;
    }
  }

  async leave(): Promise<void> {
    this.#state.users.delete(this);
    if (this.#state.users.size > 0 || this.#state.isClosed) return;

    this.#state.isClosed = true;
    this.#state.opening = undefined;
    this.#state.closing = this.backend.close?.();
    await this.#state.closing;
  }

  #open(): Promise<void | string> {
    const closed = Promise.resolve(this.#state.closing).catch(() => undefined); // leave() has reported the error
    const opening = closed.then(() => this.backend.open?.());
    opening.catch(() => {
      if (this.#state.opening === opening) this.#state.opening = undefined;
    });

    this.#state.opening = opening;
    return opening;
  }
}
