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

/** The driver's pool behind a DataSource: with replicas, that of the primary. `undefined` until it is initialized. */
export function poolBehind(given: object): object | undefined {
  if (!isDataSource(given)) return given;
  const { driver = {} } = given as { driver?: Record<string, unknown> };
  const { master, pool, poolCluster } = driver; // of PostgreSQL, of MySQL, of MySQL with replicas
  const nodes = (poolCluster as { _nodes?: { MASTER?: { pool?: unknown } } } | undefined)?._nodes;
  return (master ?? pool ?? nodes?.MASTER?.pool) as object | undefined;
}
