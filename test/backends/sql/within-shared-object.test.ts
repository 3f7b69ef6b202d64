// Many applications pass `acquireWithin` one object that finds each request's transaction in the async context.
import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { statementsIn } from '../../../lib/backends/sql/within/application-transaction';
import type { LockService } from '../../../lib/core/lock-service';
import { installOrms, load } from '../../support/orms/install';
import { ORMS } from '../../support/orms/orms';
import { until } from '../../support/servers/until';
import { DATABASES } from './databases';
import { gate, useDatabase } from './support';

/** The object that serves all requests, and a function that runs a request in a new transaction. */
interface Application {
  readonly tx: unknown;
  request<T>(work: () => Promise<T>): Promise<T>;
}

beforeAll(installOrms);

describe.each(DATABASES)('one object for all transactions in $name', (database) => {
  const isPostgres = database.name === 'PostgreSQL';
  const toClose: (() => Promise<unknown>)[] = [];
  afterEach(() => Promise.all(toClose.splice(0).map((close) => close()))); // before `useDatabase` checks for connections
  const at = useDatabase(database);

  const service = (): Promise<LockService> => at().service({ strategy: 'transaction' }, { waitTimeout: '1m' });

  /** Returns a proxy for the ORM's current transaction, as `@InjectTransaction()` does. */
  async function injected(name: string): Promise<Application> {
    const orm = await ORMS[database.name]![name]!(at().server.url);
    toClose.push(() => orm.close());
    const current = new AsyncLocalStorage<any>();
    const get = (_: object, member: string | symbol): unknown => {
      const value = current.getStore()[member];
      return typeof value === 'function' ? value.bind(current.getStore()) : value;
    };
    return { tx: new Proxy({}, { get }), request: (work) => orm.transaction((tx) => current.run(tx, work)) };
  }

  /** Returns a function that is defined once, and records its statements. */
  async function recorded() {
    const { tx, request } = await injected('TypeORM');
    const log = { sent: [] as string[], running: 0, mostRunning: 0 };
    const run = async (sql: string): Promise<unknown> => {
      log.sent.push(sql);
      log.running++;
      log.mostRunning = Math.max(log.mostRunning, log.running);
      return statementsIn(tx)(sql).finally(() => log.running--);
    };
    return { tx: run, request, log };
  }

  const APPLICATIONS: Readonly<Record<string, () => Promise<Application>>> = {
    'a function': recorded,
    'a proxy for TypeORM': () => injected('TypeORM'),
    'a proxy for Prisma': () => injected('Prisma'),
    async 'Sequelize with CLS'() {
      const { Sequelize } = load('sequelize');
      Sequelize.useCLS(load('cls-hooked').createNamespace('shared'));
      const orm = new Sequelize(at().server.url, { logging: false });
      toClose.push(() => orm.close());
      return { tx: orm, request: (work) => orm.transaction(() => work()) };
    },
    async "MikroORM's injected em"() {
      const { MikroORM, RequestContext } = load(isPostgres ? '@mikro-orm/postgresql' : '@mikro-orm/mysql');
      const options = { clientUrl: at().server.url, entities: [], discovery: { warnWhenNoEntities: false } };
      const orm = await MikroORM.init(options);
      toClose.push(() => orm.close());
      return { tx: orm.em, request: (work) => RequestContext.create(orm.em, () => orm.em.transactional(() => work())) };
    },
  };

  /** Uses the object in two overlapping transactions. */
  async function showTwoSessions(locks: LockService, { tx, request }: Application): Promise<void> {
    const [held, done] = [gate(), gate()];
    const first = request(async () => {
      await locks.acquireWithin(tx, 'first');
      held.open();
      await done.opened;
    });
    await held.opened;
    await request(() => locks.acquireWithin(tx, 'second')).finally(done.open);
    await first;
  }

  describe.each(Object.keys(APPLICATIONS))('%s', (name) => {
    it("a holder's second lock does not queue behind a transaction that waits for that holder", async () => {
      const locks = await service();
      const { tx, request } = await APPLICATIONS[name]!();
      const pay = (id: string, meanwhile?: () => Promise<unknown>) =>
        request(async () => {
          await locks.acquireWithin(tx, 'account', { waitTimeout: '20s' });
          await meanwhile?.();
          return locks.acquireWithin(tx, `debit:${name}:${id}`, { once: '1h' });
        });

      const held = gate();
      const second = held.opened.then(() => pay('b'));
      const first = pay('a', () => {
        held.open();
        return at().blocked(/FOR UPDATE/);
      });
      expect(await Promise.all([first, second])).toMatchObject([{ done: false }, { done: false }]);
    });

    it('parallel calls of one transaction get their own answers, in the order of the calls', async () => {
      const locks = await service();
      const application = await APPLICATIONS[name]!();
      const { tx, request } = application;
      await showTwoSessions(locks, application);
      const holder = await locks.acquire('held');

      for (let round = 0; round < 5; round++) {
        const ended: string[] = [];
        const acquire = async (key: string): Promise<void> => {
          const error = await locks.acquireWithin(tx, key, { waitTimeout: 0 }).then(
            () => undefined,
            (reason: { code: string }) => reason,
          );
          ended.push(error?.code ?? key);
        };
        const keys = [`new:${name}:${round}`, 'a', 'b', 'c'];
        await request(() => Promise.all([...keys, 'held'].map(acquire)));
        expect(ended).toEqual([...keys, 'LOCK_TIMEOUT']);
      }
      await holder.release();
    });
  });

  it('a waiter does not delay a free key of another transaction', async () => {
    const locks = await service();
    const application = await recorded();
    const { tx, request } = application;
    await showTwoSessions(locks, application);

    const holder = await locks.acquire('busy');
    const waiter = request(() => locks.acquireWithin(tx, 'busy', { waitTimeout: '20s' }));
    await at().waiting();
    await request(() => locks.acquireWithin(tx, 'free'));
    await holder.release();
    expect(await waiter).toHaveProperty('fencingToken');
  });

  it('an object that has shown one session gets one statement at a time', async () => {
    const locks = await service();
    const { tx, request, log } = await recorded();
    await request(() => Promise.all(['a', 'b', 'c'].map((key) => locks.acquireWithin(tx, key))));
    expect(log.mostRunning).toBe(1);
  });

  it("the session decides which calls wait for each other, not the ORM's transaction context", async () => {
    const locks = await service();
    const { tx: query, request, log } = await recorded();
    const em = { query, getTransactionContext: () => ({}) }; // in MikroORM 7, each savepoint has an unrelated object
    await request(() => Promise.all(['a', 'b', 'c'].map((key) => locks.acquireWithin(em, key))));
    expect(log.mostRunning).toBe(1);
  });

  it('a question for the session that the client skips is repeated', async () => {
    const locks = await service();
    const { tx: query, request, log } = await recorded();
    let questions = 0;
    const tx = async (sql: string): Promise<unknown> => {
      if (sql.endsWith('AS session')) questions++;
      const isSkipped = sql.endsWith('AS session') && questions === 2;
      return isSkipped ? undefined : query(sql);
    };

    const holder = await locks.acquire('b');
    const acquire = (key: string) => locks.acquireWithin(tx, key, { waitTimeout: '1s' });
    const calls = await request(() => Promise.allSettled(['a', 'b', 'c'].map(acquire)));
    await holder.release();
    expect(calls.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect(log.mostRunning).toBe(1);
  });

  it('the question for the session shares a round trip with the lookup of the row', async () => {
    const events: string[] = [];
    const rewrite = (request: Buffer): Buffer => {
      if (request.includes('round-trip')) events.push('lookup');
      return request;
    };
    const { url } = await at().proxy({ rewrite });
    const locks = await at().service({ url, strategy: 'transaction' });
    const { tx: query, request } = await recorded();

    // The question must be sent before the lookup is answered, and is answered only after the lookup was sent.
    const tx = async (sql: string): Promise<unknown> => {
      events.push('question');
      await until('the lookup of the row', () => events.includes('lookup'));
      return query(sql);
    };
    await request(() => locks.acquireWithin(tx, 'round-trip'));
    expect(events.slice(0, 2)).toEqual(['question', 'lookup']);
  });

  it.each([
    ['fails', () => Promise.reject(new Error('Connection terminated'))],
    ['never answers', () => new Promise(() => undefined)],
  ])("an outage is reported as LockUnavailableError, although the transaction's client %s", async (_, tx) => {
    const proxy = await at().proxy();
    const locks = await at().service({ url: proxy.url, strategy: 'transaction', commandTimeout: '1s' });
    proxy.cut();

    const error = locks.acquireWithin(tx, 'k').catch((reason: unknown) => reason);
    const outcome = await Promise.race([error, sleep(60_000, 'no answer', { ref: false })]);
    expect(outcome).toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });
});
