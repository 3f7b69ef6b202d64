import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { Claim, Grant, LockBackend, Outcome } from '../../core/backend';
import { LockUnavailableError } from '../../core/errors';
import { LockService, type LockServiceInit } from '../../core/lock-service';
import type { LockBackendCapability, LockBackendCase, LockBackendHarness } from '../backend-harness';
import { ObservedClaim } from './observed-claim';
import { MAX_WAIT, TimedExpectations } from './timed-expectations';

/** @internal A conformance case, independent of the backend under test. */
export interface CaseDefinition {
  readonly name: string;
  readonly needs?: readonly LockBackendCapability[];
  readonly lacks?: LockBackendCapability;
  readonly harnessMethod?: LockBackendCase['harnessMethod'];
  readonly run: (t: CaseContext) => Promise<void>;
}

/** @internal The fields of a claim that a case can set. Omitted fields get defaults. */
export type ClaimOptions = Partial<
  Pick<Claim, 'key' | 'holder' | 'mode' | 'permits' | 'ttl' | 'fences' | 'wait' | 'label'>
>;

/** @internal The context of one case: its own keys, and the backends, claims and services that it has created. */
export class CaseContext extends TimedExpectations {
  /** The default key of claims. */
  readonly key: string;
  /** The TTL of locks that must not expire during the case, in ms. */
  readonly longTtl: number;
  /** The TTL of locks that the case renews beyond their initial expiry, in ms. */
  readonly renewedTtl: number;
  readonly #base = `kit:${randomUUID()}`;
  readonly #keys = new Set<string>();
  readonly #backends: LockBackend[] = [];
  readonly #services: LockService[] = [];
  readonly #claims: ObservedClaim[] = [];

  private constructor(harness: LockBackendHarness) {
    super(harness);
    this.longTtl = harness.ttl * 40;
    this.renewedTtl = harness.renewedTtl ?? harness.ttl;
    this.key = this.keyOf('');
  }

  /** Runs the case, checks that it left nothing in the store, and cleans up if it failed. */
  static async run(harness: LockBackendHarness, test: CaseDefinition['run']): Promise<void> {
    const t = new CaseContext(harness);
    try {
      await test(t);
      await t.#assertNothingLeft();
    } catch (error) {
      await t.#cleanUp();
      throw error;
    } finally {
      await t.settleQuietly(t.#backends.map(async (backend) => backend.close?.()));
    }
  }

  /** Returns an additional key that is unique to this case. */
  keyOf(suffix: string): string {
    const key = this.#base + suffix;
    this.#keys.add(key);
    return key;
  }

  /** Opens a new backend, to simulate another process. */
  async connect(): Promise<LockBackend> {
    return this.open(await this.harness.connect());
  }

  async connectAll(count: number): Promise<readonly LockBackend[]> {
    return Promise.all(Array.from({ length: count }, () => this.connect()));
  }

  /** Opens the backend, and closes it after the case. */
  async open(backend: LockBackend): Promise<LockBackend> {
    this.#backends.push(backend);
    await this.settle(
      Promise.try(() => backend.open?.()),
      'open()',
    );
    return backend;
  }

  /**
   * Creates a `LockService`, to simulate another process. By default, callers wait forever, and locks do not expire.
   */
  async service(options: Partial<LockServiceInit> = {}): Promise<LockService> {
    const { backend = await this.connect(), ...others } = options;
    const { name, clock, attempts } = backend;

    const service = new LockService({
      // This wrapper omits `close()`, because the backend must stay open until the case has checked what is
      // left in the store.
      backend: {
        name,
        clock,
        attempts,
        acquire: (claim) => backend.acquire(claim),
        renew: (grants) => backend.renew(grants),
        ...optionalMethodsOf(backend),
      },
      prefix: '',
      ttl: this.longTtl,
      waitTimeout: Infinity,
      shutdownTimeout: 0,
      warn: () => undefined, // the cases lose locks on purpose
      ...others,
    });

    this.#services.push(service);
    return service;
  }

  async services(count: number, options?: Partial<LockServiceInit>): Promise<readonly LockService[]> {
    return Promise.all(Array.from({ length: count }, () => this.service(options)));
  }

  /** Sends a claim. By default, it is exclusive, waits, and does not expire within the case. */
  claim(backend: LockBackend, options: ClaimOptions = {}, onContended?: (claim: ObservedClaim) => void): ObservedClaim {
    const mode = options.mode ?? (options.permits === undefined ? 'exclusive' : 'shared');
    const terms = {
      key: this.key,
      holder: randomUUID(),
      mode,
      permits: mode === 'shared' ? Infinity : 1,
      ttl: this.longTtl,
      fences: 1,
      wait: true,
      ...options,
    };

    this.#keys.add(terms.key);
    const claim = new ObservedClaim(backend, terms, onContended);
    this.#claims.push(claim);
    return claim;
  }

  /** Acquires a lock that is free. By default, does not wait. */
  async acquire(backend: LockBackend, options: ClaimOptions = {}): Promise<Grant> {
    return this.granted(this.claim(backend, { wait: false, ...options }));
  }

  /** Sends a claim that does not wait, and expects it to be refused. */
  async expectRefused(backend: LockBackend, options: ClaimOptions = {}): Promise<void> {
    const claim = this.claim(backend, { ...options, wait: false });
    const grant = await this.settle(claim.result, 'a claim that does not wait');
    assert.equal(grant, null, `expected ${claim} to be refused`);
  }

  /**
   * Expects the rival's claim to be refused, unless a stall has let the holder's lock expire.
   * Resolves with the rival's grant, if any.
   */
  async expectRefusedUntil(validUntil: number, holder: LockBackend, rival: LockBackend): Promise<Grant | null> {
    const grant = await this.settle(this.claim(rival, { wait: false }).result);
    assert.ok(!grant || this.now(holder) >= validUntil, 'expected the lock to be refused while it is held');
    return grant;
  }

  /** Waits until the claim is granted. */
  async granted(claim: ObservedClaim): Promise<Grant> {
    const grant = await this.settle(claim.result, String(claim));
    assert.ok(grant, `expected ${claim} to be granted, got null`);
    return grant;
  }

  /** Expects the backend to call `contended()` for the claim, and the claim to stay pending. */
  async expectQueued(claim: ObservedClaim): Promise<ObservedClaim> {
    await this.until(() => claim.contended > 0 || claim.isSettled, `contended() to be called for ${claim}`);
    await this.expectPending(claim);
    return claim;
  }

  /** Sends a claim for a lock that is held, and expects it to be queued. */
  async enqueue(backend: LockBackend, options?: ClaimOptions): Promise<ObservedClaim> {
    return this.expectQueued(this.claim(backend, options));
  }

  /** Expects that the claims are still pending after a short time. */
  async expectPending(...claims: readonly ObservedClaim[]): Promise<void> {
    await this.harness.advance(this.ttl / 10);
    for (const claim of claims) assert.ok(!claim.isSettled, `expected ${claim} to be pending, but it ${claim.outcome}`);
  }

  /** Waits until one of the claims is settled, and returns that claim. */
  async firstSettled(claims: readonly ObservedClaim[]): Promise<ObservedClaim> {
    await this.until(() => claims.some((each) => each.isSettled), 'one of the waiting claims to be granted');
    return claims.find((each) => each.isSettled)!;
  }

  /**
   * Releases the locks in order, and expects that each was still held.
   * If an argument is a claim, first waits for its grant.
   */
  async release(...held: readonly (Grant | ObservedClaim)[]): Promise<void> {
    for (const each of held) {
      const grant = each instanceof ObservedClaim ? await this.granted(each) : each;
      assert.equal(await this.settle(grant.release({ ok: true }), 'release()'), 'released');
    }
  }

  /** Renews the grants. Retries renewals whose result is unknown, for example because a connection has just closed. */
  async renew(backend: LockBackend, grants: readonly Grant[], waited = 0): Promise<readonly (number | null)[]> {
    const answers = await this.settle(backend.renew(grants), 'renew()');
    assert.equal(answers.length, grants.length, 'expected one answer for each grant that is renewed');

    const unknown = grants.filter((_, i) => answers[i] === undefined);
    if (unknown.length === 0) return answers as readonly (number | null)[];

    assert.ok(waited < MAX_WAIT, `expected a renewal to be answered with a number or null within ${MAX_WAIT} ttls`);
    await this.harness.advance(this.ttl / 10);
    const late = [...(await this.renew(backend, unknown, waited + 1 / 10))];
    return answers.map((answer) => (answer === undefined ? late.shift()! : answer));
  }

  /**
   * Expects both a renewal and a release to report the lock as lost.
   * The release may instead reject with `LockUnavailableError`.
   */
  async expectLost(backend: LockBackend, grant: Grant, outcome: Outcome = { ok: true }): Promise<void> {
    assert.deepEqual(await this.renew(backend, [grant]), [null]);
    const release = grant.release(outcome).catch((error: unknown) => error);
    const answer = await this.settle(release, 'release()');
    if (!(answer instanceof LockUnavailableError)) assert.equal(answer, 'lost');
  }

  /** Runs a scenario that renews a lease, like `withGrowingTtl()`. */
  async renewing(scenario: (ttl: number) => Promise<boolean>): Promise<void> {
    await this.withGrowingTtl(scenario, 'expected renewals to prolong the lock');
  }

  /**
   * Runs a scenario that resolves with `false` if the machine stalled, and a lease or record expired too soon for the
   * check. The scenario is then retried with twice the TTL, up to three attempts in total.
   *
   * @param failure - the error message if no attempt succeeds
   */
  async withGrowingTtl(scenario: (ttl: number) => Promise<boolean>, failure: string): Promise<void> {
    for (const times of [1, 2, 4]) {
      if (await scenario(this.renewedTtl * times)) return;
    }
    assert.fail(failure);
  }

  async #assertNothingLeft(): Promise<void> {
    await this.settle(Promise.all(this.#services.map((service) => service.close())), 'close()');

    const backend = await this.connect();
    const keys = [...this.#keys];
    await Promise.all(keys.map(async (key) => this.release(await this.#acquireAtEnd(backend, key))));

    let residue: readonly string[] = ['not read yet'];
    const read = async (): Promise<void> => {
      residue = await this.harness.residue();
    };
    for (let waited = 0; residue.length > 0 && waited < MAX_WAIT; waited += 1 / 10) {
      await this.settle(read(), 'residue()');
      if (residue.length > 0) await this.harness.advance(this.ttl / 10);
    }
    assert.deepEqual(residue, [], 'expected nothing to be left in the store');
  }

  /**
   * Acquires the lock to prove that it is free after the case.
   * Retries, because a backend may still be cancelling claims.
   */
  async #acquireAtEnd(backend: LockBackend, key: string): Promise<Grant> {
    for (let waited = 0; waited < MAX_WAIT; waited += 1 / 10) {
      const grant = await this.settle(this.claim(backend, { key, wait: false }).result, 'the last claim of the case');
      if (grant) return grant;
      await this.harness.advance(this.ttl / 10);
    }
    return assert.fail(`expected the lock ${JSON.stringify(key)} to be free at the end of the case`);
  }

  /** Releases everything after a failure, so that the next case is not affected. */
  async #cleanUp(): Promise<void> {
    const failure = new Error('the case has failed');
    for (const claim of this.#claims) claim.abort(failure);
    await this.settleQuietly([
      ...this.#services.map((service) => service.close()),
      ...this.#claims.map(async (claim) => (await claim.result)?.release({ error: failure })),
    ]);
  }
}

/** Returns the optional methods that the backend implements, bound to the backend. */
function optionalMethodsOf(backend: LockBackend): Partial<LockBackend> {
  return {
    ...(backend.resume && { resume: (claim) => backend.resume!(claim) }),
    ...(backend.recall && { recall: (...question) => backend.recall!(...question) }),
    ...(backend.remember && { remember: (...work) => backend.remember!(...work) }),
    ...(backend.forget && { forget: (key) => backend.forget!(key) }),
  };
}
