/** The members of a TypeORM `DataSource` that nestlock uses. */
export interface TypeOrmDataSource {
  /** Creates a `QueryRunner`. */
  createQueryRunner(): unknown;
  /** The settings, including the database type. */
  readonly options: { readonly type: string };
}

export function isDataSource(value: unknown): value is TypeOrmDataSource {
  return typeof (value as Partial<TypeOrmDataSource> | null)?.createQueryRunner === 'function';
}

/**
 * Unwraps a DataSource to the driver's pool (with replicas, the primary's).
 * Returns `undefined` until it is initialised.
 */
export function poolBehind(given: object): object | undefined {
  if (!isDataSource(given)) return given;
  const { driver = {} } = given as { driver?: Record<string, unknown> };
  const { master, pool, poolCluster } = driver; // PostgreSQL, MySQL, and MySQL with replicas
  const nodes = (poolCluster as { _nodes?: { MASTER?: { pool?: unknown } } } | undefined)?._nodes;
  return (master ?? pool ?? nodes?.MASTER?.pool) as object | undefined;
}
