import type { LeaseRow } from '../../../lib/backends/kit/lease/row';
import { keyOfRow } from '../../../lib/backends/kit/row-names';
import type { Process } from '../process';
import { Store, type StoredLock, VersionedMap } from './store';

export type Row = Pick<LeaseRow, 'holder' | 'label' | 'fence' | 'expiresAt' | 'shared' | 'awaited'>;

/** A database with one row for each lease. Each request has its own connection, so requests can overtake each other. */
export abstract class Database<R extends Partial<Row>> extends Store {
  rows = new VersionedMap<R>(this.world);
  readonly #listeners = new Set<(payload: string) => void>();

  locks(): ReadonlyMap<string, StoredLock> {
    const [locks, now] = [new Map<string, StoredLock>(), this.micros];
    for (const [name, { holder, expiresAt = 0, shared = {} }] of this.rows) {
      const entries = Object.entries(shared);
      const leases = holder ? [[holder, [expiresAt, 1]] as const] : entries;
      const live = leases.filter(([, [ends, permits]]) => permits > 0 && Math.min(ends, expiresAt) > now);
      const hasWaiters = entries.some(([, entry]) => entry[1] < 0 && Math.max(entry[0], entry[3] ?? 0) > now);
      if (name.startsWith('lease:') && (hasWaiters || live.length > 0))
        locks.set(keyOfRow(name), new Map(live.map(([id, [ends]]) => [id, (ends - now) / 1_000])));
    }
    return locks;
  }

  lose(ms: number): void {
    this.rows = this.rows.asOf(this.world.now - ms);
  }

  /** Sends a request. If the connection closes first, the reply is lost, and in half of these cases the request is not executed either. */
  protected request<T>(owner: Process, words: readonly unknown[], run: (now: number) => T | Error): Promise<T> {
    const { world } = this;
    const receive = (action: () => unknown) => world.at(owner.arrival('reply'), owner, action);
    return new Promise((resolve, reject) => {
      const asUnsent = owner.copy.get('backends/kit/requests', 'asUnsent');
      if (this.refuses(owner)) return void receive(() => reject(asUnsent(new Error('connect ECONNREFUSED'))));
      const close = (): void => {
        owner.connections.delete(close);
        if (owner.random.chance(50) || world.now < this.downUntil) world.cancel(sending);
        receive(() => reject(new Error('read ECONNRESET')));
      };
      owner.connections.add(close);
      const sending = world.at(owner.arrival('request'), undefined, () => {
        const reply = run(this.micros);
        world.log?.(`  ${owner.name} to the database: ${words.map(show).join(' ')} -> ${show(reply)}`);
        return receive(
          () => owner.connections.delete(close) && (reply instanceof Error ? reject(reply) : resolve(reply)),
        );
      });
    });
  }

  protected notify(payload: string): void {
    for (const listener of this.#listeners) listener(payload);
  }

  /** Delivers notifications in order, until the connection is lost or the returned function is called. */
  protected listen(owner: Process, onPayload: (payload: string) => void, onLost: () => void): () => void {
    let last = 0;
    const receive = (action: () => void) =>
      this.world.at((last = Math.max(last, owner.arrival('reply'))), owner, action);
    const listener = (payload: string) => receive(() => onPayload(payload));
    const stop = (): void => void (this.#listeners.delete(listener), owner.connections.delete(close));
    const close = (): void => void (stop(), receive(onLost));
    this.#listeners.add(listener);
    owner.connections.add(close);
    return stop;
  }
}

function show(value: unknown): string {
  const plain = (_: string, each: unknown) =>
    typeof each === 'bigint' ? String(each) : each instanceof Set ? [...each] : each;
  return JSON.stringify(value, plain)?.replaceAll('"', '') ?? 'nothing';
}
