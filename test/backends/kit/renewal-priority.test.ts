// A renewal overtakes the requests that wait for a connection. The tests compare the order of replies, not durations.
import { setImmediate } from 'node:timers/promises';
import type { Grant } from '../../../lib/core/backend';
import { LockService } from '../../../lib/core/lock-service';
import { type Place, type Store, STORES } from '../../support/faults/stores';
import { type BackendChoice, makeBackend, transactionOf } from '../../support/processes/backend-choice';
import { startProxy, type Target } from '../../support/servers/proxy';

const LONG = 600_000;
const BACKLOG = 300;

const SETUPS = [
  { name: 'postgres-lease', pool: { max: 1 } },
  { name: 'mysql-lease', pool: { connectionLimit: 1 } },
  { name: 'mongodb', pool: { maxPoolSize: 1 } },
  { name: 'postgres-transaction', pool: { max: 2 }, sleep: 'SELECT pg_sleep(2)' },
  { name: 'mysql-transaction', pool: { connectionLimit: 2 }, sleep: 'SELECT SLEEP(2)' },
] as const;

for (const setup of SETUPS) {
  const store: Store = STORES[setup.name];

  (store.isSkipped ? describe.skip : describe)(setup.name, () => {
    let server: Place;
    const closers: (() => Promise<unknown>)[] = [];

    beforeAll(async () => {
      server = await store.start();
    });
    afterEach(async () => {
      for (const close of closers.splice(0)) await close();
    });
    afterAll(() => server?.stop());

    async function open() {
      const proxy = await startProxy(server as Target);
      const [kind, options] = store.connect(proxy, { ttl: LONG, commandTimeout: LONG });
      const choice = [kind, { ...options, options: setup.pool }] as BackendChoice;
      const backend = makeBackend(choice);
      const acquire = jest.spyOn(backend, 'acquire');
      const locks = new LockService({ backend, ttl: LONG });
      closers.push(() => locks.close());
      closers.push(() => proxy.close());
      await locks.open();

      /** Renews all locks of the service behind a backlog, and expects the renewal to overtake most of the backlog. */
      async function expectRenewalFirst(): Promise<void> {
        const grants = await Promise.all(acquire.mock.results.map(({ value }) => value as Promise<Grant>));
        let answered = 0;

        proxy.hold('replies');
        const backlog = Array.from({ length: BACKLOG }, async (_, i) => {
          await locks.forget(`event:${i}`); // never batched
          answered++;
        });
        await setImmediate();
        const renewal = backend.renew(grants);
        await proxy.restore();

        const deadlines = await renewal;
        const answeredEarlier = answered;
        await Promise.all(backlog);
        expect(deadlines).not.toContain(null);
        expect(answeredEarlier).toBeLessThan(BACKLOG / 2);
      }

      return { locks, choice, expectRenewalFirst };
    }

    if ('sleep' in setup) {
      it('a lock is renewed before a backlog, while its own connection runs a statement', async () => {
        const { locks, choice, expectRenewalFirst } = await open();
        await locks.run('k', async (lock) => {
          const statement = transactionOf(choice, lock).query(setup.sleep);
          await Promise.all([statement, expectRenewalFirst()]);
        });
      });
      return;
    }

    it.each([
      ['exclusive', 1],
      ['shared', 6],
    ] as const)('%s locks are renewed before a backlog', async (mode, length) => {
      const { locks, expectRenewalFirst } = await open();
      await Promise.all(Array.from({ length }, () => locks.acquire(mode, { mode, onShutdown: 'release' })));
      await expectRenewalFirst();
    });
  });
}
