/** The members of ORM transaction objects that reveal their identity and state. */
interface OrmTransaction {
  /**
   * MikroORM: returns the current transaction.
   * The entity manager cannot identify it, since it is the same object outside transactions.
   */
  getTransactionContext?(): OrmTransaction | undefined;
  /** Knex and MikroORM 6: the transaction that contains a savepoint. */
  readonly parentTransaction?: OrmTransaction;
  /** Knex and MikroORM 6: returns whether the transaction has ended. */
  isCompleted?(): boolean;
  /** Kysely and MikroORM 7: one of these is true once the transaction has ended. A savepoint exposes no parent. */
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
  /**
   * Sequelize: `parent` is the transaction that contains a savepoint, and `finished` is set when the transaction ends.
   */
  readonly sequelize?: unknown;
  readonly parent?: OrmTransaction | null;
  readonly finished?: string;
  /** TypeORM: the connection of the transaction. A released connection means that the transaction has ended. */
  readonly queryRunner?: { readonly isReleased?: boolean; readonly isTransactionActive?: boolean };
  /** TypeORM: the same, if the query runner itself serves as the transaction. */
  readonly isReleased?: boolean;
  /** Exists on the pooled clients of `pg` and `mysql2`, and on the entity manager of TypeORM. */
  release?(): unknown;
}

const ids = new WeakMap<object, number>();
let lastId = 0;

/** Returns a unique number for an object, without keeping the object in memory. Returns `undefined` for primitives. */
export function idOf(object: unknown): number | undefined {
  const isObject = (typeof object === 'object' && object !== null) || typeof object === 'function';
  if (!isObject) return undefined;

  return ids.getOrInsertComputed(object, nextId);
}

function nextId(): number {
  lastId++;
  return lastId;
}

/**
 * Returns an id for a transaction, or for an ordinary ORM client.
 * A savepoint has the id of its parent, if the ORM exposes that.
 */
export function transactionId(transaction: unknown): number | undefined {
  return idOf(rootOf(transaction));
}

/** Checks whether later transactions reuse this object, as with the pooled clients of `pg` and `mysql2`. */
export function isReused(transaction: unknown): boolean {
  const { release, queryRunner } = rootOf(transaction) ?? {};
  return typeof release === 'function' && queryRunner === undefined;
}

/**
 * Checks whether the ORM reports the transaction as ended. The async context can still refer to an ended transaction.
 */
export function hasEnded(transaction: unknown): boolean {
  const root = rootOf(transaction) ?? {};
  const { isCompleted, isCommitted, isRolledBack, finished, sequelize, queryRunner = root } = root;
  if (typeof isCompleted === 'function') return isCompleted();
  if (isCommitted === true || isRolledBack === true) return true;

  const isFinished = sequelize !== undefined && finished !== undefined;
  return isFinished || queryRunner?.isReleased === true;
}

/** Checks whether TypeORM has begun the transaction, and has not ended it. It releases the connection only later. */
export function isActiveInTypeOrm(transaction: unknown): boolean {
  return rootOf(transaction)?.queryRunner?.isTransactionActive === true;
}

/**
 * Checks whether `hasEnded` notices the end of this transaction. It does not for Prisma, Drizzle, Kysely's callback
 * form, or the clients of drivers.
 */
export function reportsItsEnd(transaction: unknown): boolean {
  const { isCompleted, isCommitted, sequelize, queryRunner } = rootOf(transaction) ?? {};
  return [isCompleted, isCommitted, sequelize, queryRunner].some((member) => member !== undefined);
}

/** Returns the outermost transaction, as an object that does not depend on the async context. */
export function rootOf(transaction: unknown): OrmTransaction | undefined {
  const given = transaction as OrmTransaction | null | undefined;
  let root = typeof given?.getTransactionContext === 'function' ? given.getTransactionContext() : given;
  for (let parent = parentOf(root); parent; parent = parentOf(parent)) root = parent;
  return root ?? undefined;
}

function parentOf(savepoint: OrmTransaction | null | undefined): OrmTransaction | null | undefined {
  return savepoint?.sequelize ? savepoint.parent : savepoint?.parentTransaction;
}
