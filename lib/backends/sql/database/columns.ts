/** A column of the lock table, as nestlock creates it. */
export interface Column {
  readonly type: string;
  readonly isNotNull?: true;
  readonly defaultValue?: string;
}

/** A column of an existing table. */
export interface FoundColumn {
  readonly name: string;
  readonly type: string;
  readonly isNotNull: boolean;
  /** Whether an INSERT that omits the column gives it a value other than NULL. */
  readonly hasDefault: boolean;
  readonly isInPrimaryKey: boolean;
}

/** Returns the part of a column definition that follows the name. */
export function definitionOf({ type, isNotNull, defaultValue }: Column): string {
  const parts = [type];
  if (isNotNull) parts.push('NOT NULL');
  if (defaultValue !== undefined) parts.push(`DEFAULT ${defaultValue}`);
  return parts.join(' ');
}

/** Checks whether a table has most of the expected columns. Any other table may belong to the application. */
export function resemblesLockTable(found: readonly FoundColumn[], expected: ReadonlyMap<string, Column>): boolean {
  const known = found.filter(({ name }) => expected.has(name));
  return known.length > expected.size / 2;
}

export function hasExpectedPrimaryKey(found: readonly FoundColumn[]): boolean {
  const primaryKey = found.filter(({ isInPrimaryKey }) => isInPrimaryKey);
  return primaryKey.length === 1 && primaryKey[0]!.name === 'key';
}
