import { AsyncLocalStorage } from 'node:async_hooks';

/** Calls the decorated method with these arguments. */
export type Call = (...args: unknown[]) => Promise<unknown>;

/** Creates a method decorator that runs `wrapper` instead of the method, and keeps the method's metadata. */
export function around(wrapper: (call: Call, args: any[]) => unknown): MethodDecorator {
  return (_target, _property, descriptor: PropertyDescriptor) => {
    const method = descriptor.value;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return wrapper((...given) => method.apply(this, given), args);
    };

    for (const key of Reflect.getOwnMetadataKeys(method)) {
      Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), descriptor.value);
    }
  };
}

/** Has the members by which nestlock recognises a query runner of TypeORM. */
export class FakeTransaction {
  isTransactionActive = true;

  query(): void {}

  commitTransaction(): void {
    this.isTransactionActive = false;
  }

  rollbackTransaction(): void {
    this.isTransactionActive = false;
  }
}

/** Has the members of the `TransactionHost` of nestjs-cls. Its transactions are visible if it is a provider. */
export class FakeHost {
  readonly provider = { provide: FakeHost, useValue: this };
  /** How each transaction has ended. */
  readonly endings: ('commit' | 'rollback')[] = [];
  /** Runs as part of each commit. If it rejects, the transaction is rolled back. */
  onCommit: () => unknown = () => undefined;
  readonly #storage = new AsyncLocalStorage<FakeTransaction>();

  /** A decorator that joins the current transaction, or begins one. */
  readonly Transactional = around((call, args) => this.withTransaction(() => call(...args)));

  get tx(): FakeTransaction | undefined {
    return this.#storage.getStore();
  }

  /** Stays true in the async context of a transaction that has ended. */
  isTransactionActive(): boolean {
    return this.tx !== undefined;
  }

  async withTransaction<T>(work: () => T | Promise<T>): Promise<T> {
    return this.tx?.isTransactionActive ? work() : this.begin(work);
  }

  /** Runs `work` in a new transaction, even inside another one. */
  async begin<T>(work: () => T | Promise<T>): Promise<T> {
    const transaction = new FakeTransaction();
    try {
      const result = await this.#storage.run(transaction, work);
      await this.onCommit();
      transaction.commitTransaction();
      this.endings.push('commit');
      return result;
    } catch (error) {
      transaction.rollbackTransaction();
      this.endings.push('rollback');
      throw error;
    }
  }

  /** Makes the next commit fail, and returns its error. */
  failNextCommit(): Error {
    const failure = new Error('could not serialize access');
    this.onCommit = () => {
      this.onCommit = () => undefined;
      throw failure;
    };
    return failure;
  }
}
