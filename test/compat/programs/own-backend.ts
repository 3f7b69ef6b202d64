// Compatibility checks for a third-party backend. The backend keeps locks in a map that waiters poll, and omits the optional methods
// `whenLost`, `open` and `close`.
import { setTimeout as sleep } from 'node:timers/promises';
import {
  LockConfigError,
  LockService,
  LockUnavailableError,
  provableUntil,
  systemClock,
  type Claim,
  type Clock,
  type Grant,
  type LockBackend,
} from 'nestlock';
import { FakeClock, lockBackendCases } from 'nestlock/testing';
import { outcome, type Questions } from '../program';

interface Row {
  readonly holder: string;
  until: number;
}

/** The state that all simulated processes share. */
class Store extends Map<string, Row> {
  token = 0n;
}

class MapBackend implements LockBackend {
  readonly name = 'map';
  isDown = false;

  constructor(
    readonly rows = new Store(),
    readonly clock: Clock = systemClock,
  ) {}

  async acquire(claim: Claim): Promise<Grant | null> {
    if (claim.mode === 'shared') throw new LockConfigError('This store has exclusive locks only');
    for (;;) {
      if (this.isDown) await this.#pause(claim.signal);
      this.check();
      const now = this.clock.now();
      const row = this.rows.get(claim.key);
      if (!row || row.until <= now || row.holder === claim.holder) return this.#grant(claim, now);
      if (!claim.wait) return null;
      claim.contended();
      await this.#pause(claim.signal);
    }
  }

  async renew(grants: readonly Grant[]): Promise<(number | null)[]> {
    return grants.map((grant) => (grant as MapGrant).renew());
  }

  check(): void {
    if (this.isDown) throw new LockUnavailableError('The map is down');
  }

  #grant(claim: Claim, now: number): Grant {
    this.rows.set(claim.key, { holder: claim.holder, until: now + claim.ttl });
    return new MapGrant(this, claim, ++this.rows.token, provableUntil(now, claim.ttl));
  }

  async #pause(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    return new Promise((resolve, reject) => {
      const stop = (): void => {
        this.clock.clearTimeout(timer);
        reject(signal.reason);
      };
      const timer = this.clock.setTimeout(() => {
        signal.removeEventListener('abort', stop);
        resolve();
      }, 20);
      signal.addEventListener('abort', stop);
    });
  }
}

class MapGrant implements Grant {
  readonly fences = 1;
  #answer: 'released' | 'lost' | undefined;

  constructor(
    private readonly store: MapBackend,
    private readonly claim: Claim,
    readonly fence: bigint,
    readonly validUntil: number,
  ) {}

  renew(): number | null {
    this.store.check();
    const now = this.store.clock.now();
    const row = this.#row;
    if (!row) return null;
    row.until = now + this.claim.ttl;
    return provableUntil(now, this.claim.ttl);
  }

  async release(): Promise<'released' | 'lost'> {
    this.store.check();
    this.#answer ??= this.#row ? 'released' : 'lost';
    if (this.#row) this.store.rows.delete(this.claim.key);
    return this.#answer;
  }

  get #row(): Row | undefined {
    const row = this.store.rows.get(this.claim.key);
    return row?.holder === this.claim.holder && row.until > this.store.clock.now() ? row : undefined;
  }
}

const backend = new MapBackend();
const [a, b] = [1, 2].map(() => new LockService({ backend, ttl: '1m', waitTimeout: '1m' })) as [
  LockService,
  LockService,
];

/** Returns the cases of the conformance kit that the backend fails. */
async function conformance(): Promise<string[]> {
  const failed: string[] = [];
  for (const { name, run } of lockBackendCases(['acquire', 'leases'])) {
    const clock = new FakeClock();
    const rows = new Store();
    const connect = (isDown = false): MapBackend => Object.assign(new MapBackend(rows, clock), { isDown });
    const played = run({
      ttl: 1_000,
      connect: async () => connect(),
      async connectCuttable() {
        const backend = connect();
        return { backend, cut: () => void (backend.isDown = true) };
      },
      unreachable: async () => connect(true),
      advance: (ms) => clock.advance(ms),
      residue: async () => [...rows].filter(([, { until }]) => until > clock.now()).map(([key]) => key),
    });
    await played.catch((error: Error) => failed.push(`${name}: ${error.message}`));
  }
  return failed;
}

export const questions: Questions = {
  'waits for another': async () => {
    const lock = await a.acquire('waits');
    const waiting = b.run('waits', () => 'waited');
    await sleep(50);
    await lock.release();
    return waiting;
  },
  'gives up': async () => {
    const lock = await a.acquire('busy');
    const answers = [await outcome(() => b.run('busy', () => 1, { waitTimeout: 50 })), await b.tryAcquire('busy')];
    await lock.release();
    return answers;
  },
  'renews beyond the ttl': async () => {
    // Uses a fake clock, because the other compatibility checks keep this process busy and would delay real timers.
    const clock = new FakeClock();
    const locks = new LockService({ backend: new MapBackend(new Store(), clock), ttl: 5_000 });
    return locks.run('renews', async (lock) => {
      await clock.advance(5_500);
      return lock.held;
    });
  },
  'hears of a loss': () =>
    outcome(() =>
      a.run('lost', () => {
        backend.rows.delete('nestlock:lost');
      }),
    ),
  'keeps minHold': async () => {
    await a.run('kept', () => 1, { minHold: '1m' });
    return (await b.tryAcquire('kept')) === null;
  },
  'refuses what it cannot do': () => outcome(() => a.run('shared', () => 1, { mode: 'shared' })),
  '20 callers': async () => {
    let count = 0;
    const work = async (): Promise<void> => {
      const seen = count;
      await sleep(0);
      count = seen + 1;
    };
    await Promise.all(Array.from({ length: 20 }, (_, i) => (i % 2 ? a : b).run('hot', work)));
    return count;
  },
  'passes the conformance kit': conformance,
};
