// Tests each row of this table. A fallback is a timeout whose response succeeds, also because an outer interceptor
// hides its error. "Both global" means that no `LockInterceptor` is between the two.
// docs/internals/decisions/0023-locks-around-handlers.md gives the reasons.
//
// Row | Interceptors, outermost first         | The timeout or response comes | The transaction          | Records once
// 1   | timeout that throws, transaction      | before or during the method   | rolls back               | no
// 2   | fallback, transaction                 | before or during the method   | rolls back               | no
// 3   | fallback, transaction, both global    | during the method             | COMMITS WITHOUT THE LOCK | yes
// 4   | timeout, transaction                  | during the commit             | commits under the lock   | yes (a)
// 5   | timeout, transaction, both global     | during the commit             | COMMITS WITHOUT THE LOCK | yes (a)
// 6   | fallback, no interceptor inside it    | during the method             | none                     | yes (b)
// 7   | early success (c), transaction        | during the method             | COMMITS WITHOUT THE LOCK | yes
// 8   | early failure (c), transaction        | during the method             | rolls back               | no
// 9   | retry, timeout, transaction           | during the first attempt      | only the retry commits   | yes
// 10  | timeout, retry, transaction           | in a failed commit's retry    | rolls back               | no
// 11  | transaction, timeout that throws      | during the method             | rolls back               | no
// 12  | timeout, transaction, scope: 'method' | during the method             | COMMITS WITHOUT THE LOCK | yes
//
// (a) Only if nestlock sees no error.
// (b) Not if the controller or the method has an interceptor inside the timeout, which may have rolled the work back.
// (c) The interceptor responds, and stays subscribed.
import {
  applyDecorators,
  Controller,
  type ExecutionContext,
  Get,
  type NestInterceptor,
  UseInterceptors,
} from '@nestjs/common';
import { DistributedLock, type DistributedLockOptions, LockInterceptor, LockService } from 'nestlock';
import { catchError, concatMap, defer, finalize, firstValueFrom, from, lastValueFrom, type Observable, of } from 'rxjs';
import { raceWith, retry, takeUntil } from 'rxjs';
import { variantsOf } from '../support/tier';
import { gate, get, log, piping, serve, settle, until, withBackend } from './support';

type Level = 'global' | 'controller' | 'method';
/** The levels of the outer interceptors, and of the transaction. */
type Placement = readonly [outer: Level, inner: Level];

const BOTH_GLOBAL: Placement = ['global', 'global'];
const VISIBLE: readonly Placement[] = [
  ['global', 'controller'],
  ['global', 'method'],
  ['controller', 'method'],
  ['method', 'method'],
  ['controller', 'controller'],
];

const fail = () => Promise.reject(new Error('failed'));
/** Limits the first subscription only, so that retries and later requests are not affected. */
const firstOnly = (change: (result: Observable<unknown>) => Observable<unknown>): NestInterceptor => {
  let subscriptions = 0;
  return piping((result) => defer(() => (subscriptions++ === 0 ? change(result) : result)));
};
const throwing = (at: Promise<void>) => firstOnly(raceWith(from(at).pipe(concatMap(fail))));
const slowEnvelope = piping(catchError(() => settle().then(() => 'hidden')));

type Timeout = (at: Promise<void>) => NestInterceptor[];

/** Some operators unsubscribe before they end the request, and others afterwards. */
const FALLBACK_VALUES: Record<string, Timeout> = {
  'a fallback value': (at) => [firstOnly(raceWith(from(at.then(() => 'fallback'))))],
  'a default value': (at) => [
    firstOnly((result) => from(lastValueFrom(result.pipe(takeUntil(from(at))), { defaultValue: 'fallback' }))),
  ],
};
const FALLBACKS: Record<string, Timeout> = {
  ...FALLBACK_VALUES,
  'a hidden error': (at) => [piping(catchError(() => of('hidden'))), throwing(at)],
  'an error that is hidden later': (at) => [slowEnvelope, throwing(at)],
};
const TIMEOUTS: Record<string, Timeout> = { 'an error': (at) => [throwing(at)], ...FALLBACKS };

let locks: LockService;
/** How each transaction ended. */
let ends: string[];
let [reached, proceed] = [gate(), gate()];

beforeEach(() => void ([ends, reached, proceed] = [[], gate(), gate()]));

const isHeld = async () => (await locks.inspect('k')).holders.length > 0;
/** Lets the timeout fire, and waits until the client has its response. */
const pause = () => (reached.open(), proceed.passed);

interface Hooks {
  onBegin?(): unknown;
  onCommit?(): unknown;
}

async function commit(hooks: Hooks): Promise<void> {
  await settle().then(() => hooks.onCommit?.());
  ends.push((await isHeld()) ? 'commit' : 'commit without the lock');
}

/** Like `dataSource.transaction()`, this interceptor keeps running after an unsubscription. */
const awaiting =
  (valueOf: (result: Observable<unknown>) => Promise<unknown>) =>
  (hooks: Hooks = {}): NestInterceptor => ({
    async intercept(_, next) {
      try {
        await hooks.onBegin?.();
        const result = await valueOf(next.handle());
        return of(await commit(hooks).then(() => result));
      } catch (error) {
        ends.push('rollback');
        throw error;
      }
    },
  });
const transaction = awaiting(lastValueFrom);

const TRANSACTIONS: Record<string, (hooks?: Hooks) => NestInterceptor> = {
  lastValueFrom: transaction,
  firstValueFrom: awaiting(firstValueFrom),
  concatMap: (hooks = {}) =>
    piping((result) => {
      let isCommitting = false;
      return result.pipe(
        concatMap((value) => ((isCommitting = true), commit(hooks).then(() => value))),
        finalize(() => void (isCommitting || ends.push('rollback'))),
      );
    }),
};

interface Arrangement {
  readonly at: Placement;
  readonly outer: readonly NestInterceptor[];
  readonly inner: readonly NestInterceptor[];
  readonly body?: () => unknown;
  readonly options?: DistributedLockOptions;
  readonly globalInterceptor?: boolean;
  /** Whether the response comes only after `proceed`. */
  readonly respondsLater?: boolean;
}

/** Sends a request that pauses until it has a response. Resolves with the ends of its transactions, and whether `once` was recorded. */
async function outcomeOf({ at, outer, inner, body, options, globalInterceptor = true, respondsLater }: Arrangement) {
  const levels: Record<Level, NestInterceptor[]> = { global: [], controller: [], method: [] };
  levels[at[0]].push(...outer);
  levels[at[1]].push(...inner);
  let [started, returned] = [0, 0];

  @Controller()
  @UseInterceptors(...levels.controller)
  class Routes {
    @Get()
    @applyDecorators(
      DistributedLock('k', { waitTimeout: '1m', once: '1h', ...options }),
      UseInterceptors(...levels.method),
    )
    async get() {
      started++;
      await body?.();
      returned++;
      return 'ok';
    }
  }
  const { app, url } = await serve(
    { imports: [withBackend({ globalInterceptor }).locks], controllers: [Routes] },
    { prepare: (app) => app.useGlobalInterceptors(...levels.global) },
  );
  locks = app.get(LockService);
  const { answer } = get(url);
  await (respondsLater ? reached.passed : answer);
  await settle();
  proceed.open();
  await answer;
  await until(
    async () => started > 0 && returned === started && (ends.length > 0 || inner.length === 0) && !(await isHeld()),
  );
  await settle();
  const { ran } = await locks.once('k', () => undefined, { remember: '1h' });
  return [ends, ran ? 'not recorded' : 'recorded'];
}

const ROLLED_BACK = [['rollback'], 'not recorded'];
const UNPROTECTED = [['commit without the lock'], 'recorded'];

describe.each(Object.entries(TIMEOUTS))('a timeout with %s', (kind, timeout) => {
  const isFallback = kind in FALLBACKS;

  describe.each(variantsOf(VISIBLE))('at the level %s, and a transaction at the level %s', (...at) => {
    const outer = () => timeout(reached.passed);
    const placement = at.slice(0, 2) as unknown as Placement;
    // An error that a global interceptor throws and another one hides does not pass a `LockInterceptor`.
    const afterCommit = kind in FALLBACK_VALUES || (isFallback && at[0] === 'global') ? 'recorded' : 'not recorded';

    describe.each(Object.entries(TRANSACTIONS))('that uses %s', (_, inner) => {
      it('rows 1 and 2: during the method, rolls back', async () => {
        expect(await outcomeOf({ at: placement, outer: outer(), inner: [inner()], body: pause })).toEqual(ROLLED_BACK);
      });

      it('row 4: during the commit, keeps the lock until its end', async () => {
        const outcome = await outcomeOf({ at: placement, outer: outer(), inner: [inner({ onCommit: pause })] });
        expect(outcome).toEqual([['commit'], afterCommit]);
      });
    });

    it('rows 1 and 2: while the transaction begins, rolls back and warns', async () => {
      expect(await outcomeOf({ at: placement, outer: outer(), inner: [transaction({ onBegin: pause })] })).toEqual(
        ROLLED_BACK,
      );
      expect(log.warnings).toContainEqual(expect.stringContaining('so that they roll back'));
    });
  });

  it.each<[string, Partial<Arrangement>]>([
    ['without the global interceptor', { globalInterceptor: false }],
    ["with scope: 'request'", { options: { scope: 'request' } }],
    ['with a further interceptor between', { inner: [piping((result) => result), transaction()] }],
    ['with a LockInterceptor between global ones', { at: BOTH_GLOBAL, inner: [new LockInterceptor(), transaction()] }],
  ])('rows 1 and 2: rolls back %s', async (_, more) => {
    const usual = { at: VISIBLE.at(-1)!, outer: timeout(reached.passed), inner: [transaction()], body: pause };
    expect(await outcomeOf({ ...usual, ...more })).toEqual(ROLLED_BACK);
  });

  it('rows 1 and 3: with a global transaction, only an error response causes a rollback', async () => {
    const outcome = await outcomeOf({
      at: BOTH_GLOBAL,
      outer: timeout(reached.passed),
      inner: [transaction()],
      body: pause,
    });
    expect(outcome).toEqual(isFallback ? UNPROTECTED : ROLLED_BACK);
    expect(log.warnings).toContainEqual(
      expect.stringContaining(isFallback ? 'does not cover' : 'so that they roll back'),
    );
  });

  it('row 5: during the commit of a global transaction, releases the lock', async () => {
    const inner = [transaction({ onCommit: pause })];
    const outcome = await outcomeOf({ at: BOTH_GLOBAL, outer: timeout(reached.passed), inner });
    expect(outcome).toEqual([['commit without the lock'], isFallback ? 'recorded' : 'not recorded']);
  });

  it("row 12: with scope: 'method', lets the transaction commit", async () => {
    const parts = { outer: timeout(reached.passed), inner: [transaction()], body: pause };
    expect(await outcomeOf({ at: VISIBLE.at(-1)!, ...parts, options: { scope: 'method' } })).toEqual(UNPROTECTED);
  });
});

describe.each([BOTH_GLOBAL, ...VISIBLE].map((at) => [at.join(' and '), at] as const))('at the levels %s', (_, at) => {
  it.each(Object.entries(FALLBACKS))('row 6: %s without an inner interceptor records once', async (_, timeout) => {
    expect(await outcomeOf({ at, outer: timeout(reached.passed), inner: [], body: pause })).toEqual([[], 'recorded']);
  });

  const respondingFirst = (status: number): NestInterceptor => ({
    intercept(context: ExecutionContext, next) {
      next.handle().subscribe({ error: () => undefined });
      context.switchToHttp().getResponse<{ status(code: number): void }>().status(status);
      return from(reached.passed.then(() => 'early'));
    },
  });

  it.each([
    [7, 202, UNPROTECTED],
    [8, 504, ROLLED_BACK],
  ])('row %i: an interceptor that responds with %i, and stays subscribed', async (_, status, outcome) => {
    expect(await outcomeOf({ at, outer: [respondingFirst(status)], inner: [transaction()], body: pause })).toEqual(
      outcome,
    );
  });

  it('row 10: a timeout in the retry of a failed commit rolls back', async () => {
    let attempts = 0;
    const outer = [throwing(reached.passed), piping(retry(1))];
    const inner = [transaction({ onCommit: () => attempts === 1 && fail() })];
    const [, once] = await outcomeOf({ at, outer, inner, body: () => ++attempts === 2 && pause() });
    await until(() => ends.length === 2);
    expect([ends, once]).toEqual([['rollback', 'rollback'], 'not recorded']);
  });

  it('row 11: a timeout inside the transaction rolls back', async () => {
    expect(await outcomeOf({ at, outer: [transaction()], inner: [throwing(reached.passed)], body: pause })).toEqual(
      ROLLED_BACK,
    );
  });
});

describe.each(VISIBLE.map((at) => [at.join(' and '), at] as const))('at the levels %s', (_, at) => {
  it.each(Object.entries(TRANSACTIONS))(
    'row 2: rolls back if the method returns before the response: %s',
    async (_, inner) => {
      const outer = [
        piping(catchError(() => proceed.passed.then(settle).then(() => 'hidden'))),
        throwing(reached.passed),
      ];
      expect(await outcomeOf({ at, outer, inner: [inner()], body: pause, respondsLater: true })).toEqual(ROLLED_BACK);
    },
  );

  it.each(Object.entries(TRANSACTIONS))('row 9: after a timeout, only the retry commits: %s', async (_, inner) => {
    const outer = [piping(retry(1)), throwing(reached.passed)];
    const outcome = await outcomeOf({ at, outer, inner: [inner()], body: pause, respondsLater: true });
    expect(outcome).toEqual([['rollback', 'commit'], 'recorded']);
  });
});
