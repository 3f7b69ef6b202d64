import { holderPrefixOf } from '../../../core/backend';
import { type Indexed, IndexedSet } from '../../../core/runtime/indexed-set';
import type { RedisGrant } from '../attempt';

/**
 * A set of grants that can be searched by holder. Most grants are released before any search, so they enter the `Map`
 * only then: keeping it up to date would cost a tenth of the throughput.
 */
export class GrantSet<T extends RedisGrant & Indexed> {
  readonly #recent = new IndexedSet<T>();
  /** The other grants, by `holderPrefixOf`. */
  readonly #byHolder = new Map<string, T>();

  add(grant: T): void {
    this.#recent.add(grant);
  }

  has(grant: T): boolean {
    return this.#recent.has(grant) || this.#byHolder.get(prefixOf(grant)) === grant;
  }

  delete(grant: T): void {
    if (this.#recent.has(grant)) this.#recent.delete(grant);
    else if (this.has(grant)) this.#byHolder.delete(prefixOf(grant));
  }

  /** Returns the newest grant of this holder, or of another holder of the same ticket. */
  find(holder: string): T | undefined {
    for (const grant of this.#recent) {
      const other = this.#byHolder.get(prefixOf(grant));
      if (!other || other.fence <= grant.fence) this.#byHolder.set(prefixOf(grant), grant);
    }
    this.#recent.clear();
    return this.#byHolder.get(holderPrefixOf(holder));
  }

  toArray(): T[] {
    return [...this.#byHolder.values(), ...this.#recent];
  }
}

function prefixOf({ attempt }: RedisGrant): string {
  return holderPrefixOf(attempt.id);
}
