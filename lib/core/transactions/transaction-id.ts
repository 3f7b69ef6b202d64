/** What mappers say of their transactions. */
interface MapperTransaction {
  /** MikroORM: its entity manager is the same inside and outside. */
  getTransactionContext?(): MapperTransaction | undefined;
  /** Knex and MikroORM: of a savepoint. */
  readonly parentTransaction?: MapperTransaction;
  /** Knex and MikroORM. */
  isCompleted?(): boolean;
  /** Sequelize: `parent` is that of a savepoint, and `finished` is set at the end. */
  readonly sequelize?: unknown;
  readonly parent?: MapperTransaction | null;
  readonly finished?: string;
  /** TypeORM. */
  readonly queryRunner?: { readonly isReleased?: boolean };
  /** Clients of pools, and TypeORM. */
  release?(): unknown;
}

const ids = new WeakMap<object, number>();
let lastId = 0;

/** A number for each object, which does not keep the object in memory. `undefined` for other values. */
export function idOf(object: unknown): number | undefined {
  if ((typeof object !== 'object' || object === null) && typeof object !== 'function') return undefined;
  let id = ids.get(object);
  if (id === undefined) ids.set(object, (id = ++lastId));
  return id;
}

/** The same number for a transaction and its savepoints, if the mapper shows that they belong together. `undefined` outside transactions. */
export function transactionId(transaction: unknown): number | undefined {
  return idOf(rootOf(transaction));
}

/** Whether later transactions have the same object, as with the clients of `pg` and `mysql2`. */
export function isUsedAgain(transaction: unknown): boolean {
  const { release, queryRunner } = rootOf(transaction) ?? {};
  return typeof release === 'function' && queryRunner === undefined;
}

/** Whether the mapper says that the transaction has ended, though the async context still has it. */
export function hasEnded(transaction: unknown): boolean {
  const { isCompleted, finished, sequelize, queryRunner } = rootOf(transaction) ?? {};
  if (typeof isCompleted === 'function') return isCompleted();
  return (sequelize !== undefined && finished !== undefined) || queryRunner?.isReleased === true;
}

function rootOf(transaction: unknown): MapperTransaction | undefined {
  const given = transaction as MapperTransaction | null | undefined;
  let root = typeof given?.getTransactionContext === 'function' ? given.getTransactionContext() : given;
  for (let parent = parentOf(root); parent; parent = parentOf(parent)) root = parent;
  return root ?? undefined;
}

function parentOf(savepoint: MapperTransaction | null | undefined): MapperTransaction | null | undefined {
  return savepoint?.sequelize ? savepoint.parent : savepoint?.parentTransaction;
}
