// Adapts a backend to the `LockStore` of `@nestjs/locks`.
// The adapter keeps no state: holder ids are derived from the owner.
// - `acquire` uses the owner's id prefix with a random suffix, so a second call by the same owner finds the lock held.
// - `renew` and `release` find the lock by that prefix, with `LockBackend.resume`.
//   The store then compares the owner and checks the expiry.
import { createHash, randomUUID } from 'node:crypto';
import { type Claim, holderPrefixOf, type LockBackend } from '../core/backend';
import { checkCapability } from '../core/capabilities';
import { OwnClaim } from '../core/claim';
import { LockShutdownError } from '../core/errors';
import { checkBackend } from '../core/input/check-backend';
import { checkNames, emitWarning, integer, nonEmptyString } from '../core/input/checks';
import { checkKey } from '../core/input/key';
import { resolveCall, resolveSettings } from '../core/input/options';
import type { LockServiceOptions, OrUndefined } from '../core/options';
import { BackendUse } from '../core/shutdown/backend-use';

/** Options of `lockStore()`. */
export type LockStoreOptions = OrUndefined<Pick<LockServiceOptions, 'prefix'>>;

/**
 * The `LockStore` of `@nestjs/locks`, with Nest's lifecycle hooks.
 * Calls reject with `LockUnavailableError` if the store is unavailable.
 */
export interface LockStore {
  /** Acquires the lock for `ttl` ms, unless it is held, even by the same owner. */
  acquire(
    key: string,
    owner: string,
    ttl: number,
  ): Promise<{ acquired: true; fencingToken: number } | { acquired: false }>;
  /** Makes the lock expire `ttl` ms from now. Resolves with `false` if the owner does not hold the lock. */
  renew(key: string, owner: string, ttl: number): Promise<boolean>;
  /** Releases the lock. Resolves with `false` if the owner does not hold the lock. */
  release(key: string, owner: string): Promise<boolean>;
  /** Connects the backend. Rejects if the failure is permanent, for example a wrong password. */
  onModuleInit(): Promise<void>;
  /** Closes the backend, unless a `LockModule` still uses it. Later calls reject with `LockShutdownError`. */
  onApplicationShutdown(): Promise<void>;
}

/** The ttl of a lock between the two requests of `release`, in ms. */
const RELEASE_TTL = 5_000;

/**
 * Creates a store for `@nestjs/locks`. Its locks exclude those of nestlock with the same key and `prefix`.
 * Return the store from a provider, so that Nest opens and closes it.
 *
 * @throws LockConfigError if an option is invalid, or with ZooKeeper and the SQL strategies `'transaction'` and
 *   `'optimistic'`
 * @example
 * const store = lockStore(redisBackend(url));
 * locksStorage.registerSource(store);
 */
export function lockStore(backend: LockBackend, options: LockStoreOptions = {}): LockStore {
  checkCapability(checkBackend(backend), 'tickets', 'lockStore()');
  const settings = resolveSettings(checkNames('lockStore()', options, { prefix: 1 }));
  const defaults = resolveCall('tryAcquire', {}, settings);
  const use = new BackendUse(backend);
  let isClosed = false;

  const claimOf = (key: string, owner: string, ttl: number, suffix?: string): Claim => {
    if (isClosed) throw new LockShutdownError(key);
    integer(1, Number.MAX_SAFE_INTEGER)('ttl', ttl);

    const holder = ownerPrefix(owner, key) + (suffix ?? '0'.repeat(12));
    const details = { holder, isRepeated: suffix === undefined }; // `renew` may shorten the lock
    // `minHold` makes the lock outlive the process.
    return new OwnClaim(settings.prefix + key, { ...defaults, ttl, minHold: ttl }, details);
  };

  return {
    async acquire(key, owner, ttl) {
      const grant = await backend.acquire(claimOf(key, owner, ttl, randomUUID().slice(-12)));
      return grant ? { acquired: true, fencingToken: Number(grant.fence) } : { acquired: false };
    },
    async renew(key, owner, ttl) {
      const grant = await backend.resume!(claimOf(key, owner, ttl));
      return grant !== null;
    },
    async release(key, owner) {
      const grant = await backend.resume!(claimOf(key, owner, RELEASE_TTL));
      const answer = await grant?.release({ ok: true });
      return answer === 'released';
    },
    async onModuleInit() {
      isClosed = false;
      const warning = await use.open();
      if (warning !== undefined) emitWarning('STORE', warning);
    },
    onApplicationShutdown() {
      isClosed = true;
      return use.leave();
    },
  };
}

/** Derives the prefix of a holder id from the owner and the key. Throws if either is invalid. */
function ownerPrefix(owner: string, key: string): string {
  const identity = `${nonEmptyString('owner', owner)}\0${checkKey(key)}`;
  const hash = createHash('sha256').update(identity).digest('hex');
  const likeUuid = hash.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
  return holderPrefixOf(likeUuid);
}
