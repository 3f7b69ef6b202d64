// Follows each remedy of the error for a lock inside an open transaction.
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { DistributedLock, getLockServiceToken, LockModule, LockService, type RunOptions } from 'nestlock';
import { postgresBackend } from 'nestlock/postgres';
import { type AmbientLibrary, nestjsCls, transactionHost } from '../backends/sql/transactions/ambient-libraries';
import { bootWith, useAccount } from '../backends/sql/transactions/slow-commits';
import { contended, errorOf } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { evaluate, printed } from './support';

const account = useAccount();
let library: AmbientLibrary;

beforeEach(async () => {
  library = await account.open(nestjsCls);
});

const deposit = (): Promise<void> => account.add(library.query);

/** Requests a lock inside a transaction, and returns the error's message. */
async function refusalOf(locks: LockService): Promise<string> {
  const error = await errorOf(library.transactional(() => locks.run('account', deposit)));
  expect(await account.balance()).toBe(0);
  return error.message;
}

it('a lock around the transaction loses no update', async () => {
  const app = await bootWith(library, {});
  const locks = app.get(LockService);
  expect(await refusalOf(locks)).toContain('Acquire the lock around the transaction');

  const call = (): Promise<void> => locks.run('account', () => library.transactional(deposit));
  await account.callTwice(call, () => contended('nestlock:account'));
  expect(await account.balance()).toBe(2);
});

it('the lock around the transaction excludes the other callers, who keep the inner lock', async () => {
  class Deposits {
    @DistributedLock('account')
    async inTransaction() {
      await library.transactional(deposit);
    }

    @DistributedLock('account')
    async add() {
      await deposit();
    }
  }
  const app = await bootWith(library, { providers: [Deposits] });
  const deposits = app.get(Deposits);

  const calls = [() => deposits.inTransaction(), () => deposits.add()];
  await account.callTwice(
    () => calls.shift()!(),
    () => contended('nestlock:account'),
  );
  expect(await account.balance()).toBe(2);
});

it('acquireWithin() loses no update', async () => {
  const backend = postgresBackend({ url: account.server.url, strategy: 'transaction', ...LONG_TIMEOUT_OPTIONS });
  const ledger = LockModule.forRoot({ instance: 'ledger', backend, waitTimeout: '5m' });
  const app = await bootWith(library, { imports: [ledger] });
  const locks = app.get<LockService>(getLockServiceToken('ledger'));
  expect(await refusalOf(locks)).toContain('or use acquireWithin()');

  const depositWithin = async (): Promise<void> => {
    await locks.acquireWithin(transactionHost().tx, 'account');
    await deposit();
  };
  await account.callTwice(
    () => library.transactional(depositWithin),
    () => contended('nestlock:account'),
  );
  expect(await account.balance()).toBe(2);
});

it('the printed option lets an unrelated lock run, and it still excludes other callers', async () => {
  const app = await bootWith(library, {});
  const locks = app.get(LockService);
  const option = printed(await refusalOf(locks), /protects nothing in that transaction, set "(.+?)"/);
  const options = evaluate<RunOptions>(`{ ${option} }`);

  const holders = await library.transactional(() =>
    locks.run('token', async () => (await locks.inspect('token')).holders, options),
  );
  expect(holders).toHaveLength(1);
});

it('an event that is emitted after the commit reaches its listener, and loses no update', async () => {
  class Deposits {
    @OnEvent('paid', { suppressErrors: false })
    async onPaid() {
      await this.add();
    }

    @DistributedLock('account')
    async add() {
      await library.transactional(deposit);
    }
  }
  const app = await bootWith(library, { imports: [EventEmitterModule.forRoot()], providers: [Deposits] });
  const emit = (): Promise<unknown> => app.get(EventEmitter2).emitAsync('paid');
  await expect(library.transactional(emit)).rejects.toThrow('makes this call, emit the event after the commit.');

  const pay = async (): Promise<void> => {
    await library.transactional(() => library.query('SELECT 1'));
    await emit();
  };
  await account.callTwice(pay, () => contended('nestlock:account'));
  expect(await account.balance()).toBe(2);
});
