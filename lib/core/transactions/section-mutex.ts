import type { RunPermission } from '../sections/sections';
import { KeyedMutex } from '../waiting/keyed-mutex';

interface Waiting {
  readonly queue: string;
  /** The permissions of the call and its enclosing critical sections. All stay held while the call waits. */
  readonly inside: readonly RunPermission[];
}

/**
 * Serialises the critical sections within one transaction, and detects deadlocks between them.
 * The database cannot detect those, since it sees a single session.
 */
export class SectionMutex {
  readonly #mutex = new KeyedMutex();
  /** The call at the head of each queue. */
  readonly #current = new Map<string, RunPermission>();
  readonly #waiting = new Set<Waiting>();

  /**
   * Waits until the call is at the head of each queue, in the given order.
   *
   * @param inside - the permissions that the enclosing critical sections hold
   * @throws the result of `deadlockError()` on a deadlock, or the abort reason of the signal
   */
  async take(
    queues: readonly string[],
    signal: AbortSignal,
    { inside, deadlockError }: { inside: readonly RunPermission[]; deadlockError: () => Error },
  ): Promise<RunPermission> {
    const ends: (() => void)[] = [];
    const permission = {
      hasWaited: false,
      end: (): void => {
        for (const queue of queues) {
          if (this.#current.get(queue) === permission) this.#current.delete(queue);
        }
        for (const end of ends) end();
      },
    };

    try {
      for (const queue of queues) {
        const waiting = { queue, inside: [...inside, permission] };
        if (this.#isDeadlock(waiting)) throw deadlockError();

        permission.hasWaited ||= this.#current.has(queue);
        this.#waiting.add(waiting);
        try {
          const end = await this.#mutex.take([queue], signal);
          ends.push(end);
        } finally {
          this.#waiting.delete(waiting);
        }
        this.#current.set(queue, permission);
      }
      return permission;
    } catch (error) {
      permission.end();
      throw error;
    }
  }

  /**
   * Checks for a deadlock: the call at the head of the queue encloses this call, or waits, even indirectly, for a call
   * that encloses it.
   */
  #isDeadlock({ queue, inside }: Waiting, seen = new Set<RunPermission>()): boolean {
    const current = this.#current.get(queue);
    if (!current || seen.has(current)) return false;
    if (inside.includes(current)) return true;

    seen.add(current);
    return [...this.#waiting].some(
      (each) => each.inside.includes(current) && this.#isDeadlock({ ...each, inside }, seen),
    );
  }
}
