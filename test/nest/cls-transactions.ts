import type { DynamicModule } from '@nestjs/common';
import { ClsPluginTransactional, type TransactionalAdapter } from '@nestjs-cls/transactional';
import { ClsModule } from 'nestjs-cls';

/** Has the members by which nestlock recognises a transaction of Knex, which reports its end. */
export class ReportingTransaction {
  readonly isTransaction = true;
  hasEnded = false;

  constructor(readonly parentTransaction?: object) {}

  raw(): void {}

  queryBuilder(): void {}

  readonly isCompleted = (): boolean => this.hasEnded;
}

/** Like a transaction of Drizzle, it does not report its end, and a savepoint does not refer to its transaction. */
export class SilentTransaction {
  hasEnded = false;
}

/** The value of `host.tx` outside a transaction. */
export const NO_TRANSACTION = { name: 'none' };

/** Makes the adapter repeat a transaction, as MongoDB's driver does after a conflict. */
export class Conflict extends Error {}

const CONNECTION = 'connection';

type Work = () => Promise<unknown>;
type UseTransaction = (tx: object) => void;

/** An adapter for the real @nestjs-cls/transactional, without a database. */
export class FakeDatabase {
  /** How each transaction has ended. Savepoints are not listed. */
  readonly endings: ('commit' | 'rollback')[] = [];
  /** The options of each transaction. */
  readonly options: unknown[] = [];
  /** Runs as part of each commit. If it rejects, the transaction is rolled back. */
  onCommit: () => unknown = () => undefined;
  /** Nest creates the host only after this. */
  connect: () => unknown = () => undefined;

  constructor(
    private readonly Transaction: new (parent?: object) => { hasEnded: boolean } = ReportingTransaction,
    private readonly connectionName?: string,
  ) {}

  get plugin(): ClsPluginTransactional {
    const adapter: TransactionalAdapter<object, object, object> = {
      connectionToken: CONNECTION,
      optionsFactory: () => ({
        getFallbackInstance: () => NO_TRANSACTION,
        wrapWithTransaction: (options, work, use) => this.#transaction(options, work, use),
        wrapWithNestedTransaction: async (_, work, use, parent) => {
          use(new this.Transaction(parent));
          return work();
        },
      }),
    };
    const connection = { provide: CONNECTION, useFactory: async () => (await this.connect()) ?? {} };
    const imports = [{ module: class Connection {}, providers: [connection], exports: [CONNECTION] }];

    const { connectionName } = this;
    return new ClsPluginTransactional({ adapter, imports, ...(connectionName ? { connectionName } : {}) });
  }

  async #transaction(options: object, work: Work, use: UseTransaction): Promise<unknown> {
    const transaction = new this.Transaction();
    this.options.push(options);
    use(transaction);

    try {
      const result = await work();
      await this.onCommit();
      this.endings.push('commit');
      return result;
    } catch (error) {
      this.endings.push('rollback');
      if (!(error instanceof Conflict)) throw error;
    } finally {
      transaction.hasEnded = true;
    }
    return this.#transaction(options, work, use);
  }
}

export function clsModule(...databases: FakeDatabase[]): DynamicModule {
  return ClsModule.forRoot({ global: true, plugins: databases.map(({ plugin }) => plugin) });
}
