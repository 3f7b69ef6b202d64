import type { LockMode } from '../../core/backend';
import { LockConfigError } from '../../core/errors';

export interface Recipe {
  readonly name: 'readWrite' | 'mutex';
  /** The part of a node name that precedes the sequence number, for each supported mode. */
  readonly tags: Readonly<Partial<Record<LockMode, string>>>;
}

/**
 * The node naming schemes of Apache Curator's `InterProcessReadWriteLock` and `InterProcessMutex`.
 * Using them lets Curator share locks.
 */
export const RECIPES: Readonly<Record<Recipe['name'], Recipe>> = {
  readWrite: { name: 'readWrite', tags: { exclusive: '__WRIT__', shared: '__READ__' } },
  mutex: { name: 'mutex', tags: { exclusive: 'lock-' } },
};

/**
 * The maximum of a node's sequence counter.
 * All further children get this number or a negative one, which may repeat too.
 */
const LAST_NUMBER = 2 ** 31 - 1;

interface Contender {
  /** The part of the node's name that precedes its tag. */
  readonly prefix: string;
  readonly mode: LockMode;
  /** The node's sequence number, as an unsigned 32-bit integer: negative numbers occur only after `LAST_NUMBER`. */
  readonly number: number;
  /** The maximum number of shared holders, including this contender. */
  readonly permits: number;
}

/**
 * A claim's state in the queue: it holds the lock, waits for a permit, has no node, or waits until the node
 * `behind` is deleted.
 */
export type Position = 'held' | 'noPermit' | 'absent' | { readonly behind: string };

/** Indexes of each listing's names, so that the callers that share a listing do not all search it. */
const POSITIONS = new WeakMap<readonly string[], ReadonlyMap<string, Position>>();
const BY_PREFIX = new WeakMap<readonly string[], ReadonlyMap<string, readonly string[]>>();

/**
 * Returns the name prefix that identifies a lock request's node if the create response was lost, as in Curator's
 * "protected mode".
 */
export function prefixOf(id: string): string {
  return `_c_${id}-`;
}

/**
 * Returns the part of a node name between the prefix and the number.
 *
 * @throws LockConfigError if the recipe does not support the mode
 */
export function tagOf(recipe: Recipe, { mode, permits }: Pick<Contender, 'mode' | 'permits'>): string {
  const tag = recipe.tags[mode];
  if (tag === undefined) {
    throw new LockConfigError(
      `Locks with { curator: '${recipe.name}' } are exclusive. ` +
        "Shared locks and permits need { curator: 'readWrite' }, which applies to all keys of the backend. " +
        'First stop all clients of those keys, and change each InterProcessMutex to InterProcessReadWriteLock, ' +
        'because InterProcessMutex would ignore the new locks.',
    );
  }

  const hasLimit = mode === 'shared' && Number.isSafeInteger(permits);
  return hasLimit ? `p${permits}-${tag}` : tag;
}

/**
 * Returns a claim's position among the children of the lock's node.
 *
 * @throws LockConfigError if a child belongs to another recipe
 */
export function positionOf(own: string | undefined, names: readonly string[], recipe: Recipe): Position {
  if (own === undefined) return 'absent';
  const positions = POSITIONS.getOrInsertComputed(names, () => positionsIn(names, recipe));
  return positions.get(own) ?? 'absent';
}

/**
 * Returns the position of each node. A position depends only on earlier nodes, so no claim overtakes another, and a
 * holder keeps the lock until its node is deleted.
 */
function positionsIn(names: readonly string[], recipe: Recipe): ReadonlyMap<string, Position> {
  const queue = names.map((name) => ({ name, ...parse(name, recipe) }));
  queue.sort((a, b) => a.number - b.number);

  const positions = new Map<string, Position>();
  let lastWriter: string | undefined;
  let limit = Infinity;
  for (const [i, { name, mode, permits }] of queue.entries()) {
    const behind = mode === 'exclusive' ? queue[i - 1]?.name : lastWriter;
    limit = Math.min(limit, permits);

    if (behind === undefined) positions.set(name, i < limit ? 'held' : 'noPermit');
    else positions.set(name, { behind });

    if (mode === 'exclusive') lastWriter = name;
  }
  return positions;
}

/** Checks whether the node's sequence number is unique. Nodes with equal numbers would not wait for each other. */
export function hasUniqueNumber(name: string, recipe: Recipe): boolean {
  return parse(name, recipe).number < LAST_NUMBER;
}

/** The holders of a lock, and the number of waiters. */
export interface Contenders {
  readonly holders: readonly { readonly name: string; readonly mode: LockMode }[];
  readonly waiters: number;
}

/**
 * Finds the holders and waiters for `inspect`, `list` and `free`.
 * Recognises the nodes of every recipe, and ignores unrelated nodes.
 */
export function contendersIn(names: readonly string[]): Contenders {
  const all = Object.values(RECIPES).flatMap((recipe) => {
    const own = names.filter((name) => read(name, recipe));
    const positions = positionsIn(own, recipe);
    return own.map((name) => ({ name, mode: parse(name, recipe).mode, isHolder: positions.get(name) === 'held' }));
  });

  const holders = all.filter(({ isHolder }) => isHolder);
  return { holders, waiters: all.length - holders.length };
}

/** Returns a claim's node names, ordered by sequence number. There may be several if create responses were lost. */
export function namesOf(id: string, names: readonly string[], recipe: Recipe): readonly string[] {
  const byPrefix = BY_PREFIX.getOrInsertComputed(names, () => groupByPrefix(names, recipe));
  const own = byPrefix.get(prefixOf(id)) ?? [];
  return [...own].sort((a, b) => parse(a, recipe).number - parse(b, recipe).number);
}

function groupByPrefix(names: readonly string[], recipe: Recipe): ReadonlyMap<string, readonly string[]> {
  return Map.groupBy(names, (name) => read(name, recipe)?.prefix ?? '');
}

/** Parses a node name. Returns `undefined` if the node belongs to another recipe, or is not a lock node. */
function read(name: string, { tags }: Recipe): Contender | undefined {
  for (const mode of ['exclusive', 'shared'] as const) {
    const tag = tags[mode];
    if (!tag) continue;
    const match = NUMBERS[tag]!.exec(name);
    if (!match) continue;

    const [, prefix = '', digits] = match;
    const limit = mode === 'shared' ? PERMITS.exec(name)?.[1] : undefined;
    const permits = limit === undefined ? Infinity : Number(limit);
    return { prefix, mode, number: Number(digits) >>> 0, permits };
  }
  return undefined;
}

function parse(name: string, recipe: Recipe): Contender {
  const contender = read(name, recipe);
  if (contender) return contender;

  const known = Object.values(recipe.tags).map((tag) => `"…${tag}0000000001"`);
  throw new LockConfigError(
    `The node of this lock has a child "${name}", but the "curator" recipe "${recipe.name}" only supports ` +
      `${known.join(' and ')}. The client that created it would ignore this lock. Use the same recipe everywhere. ` +
      'Choose another "root" only if that client protects other data.',
  );
}

/**
 * Patterns for node names, by tag. They match the whole name, because unrelated nodes may have the same suffix:
 * `block-0000000001`. A UUID may precede the tag. ZooKeeper appends a sequence number of ten characters, or a minus
 * sign and ten digits.
 */
const NUMBERS: Readonly<Record<string, RegExp>> = {
  __WRIT__: nameWith('__WRIT__'),
  __READ__: nameWith('(?:p\\d+-)?__READ__'),
  'lock-': nameWith('lock-'),
};
const PERMITS = /^_c_[\da-f-]{36}-p(\d+)-/;

function nameWith(tag: string): RegExp {
  return new RegExp(`^(_c_[\\da-f-]+-|[\\da-f-]{32,36}-?)?${tag}(\\d{10}|-\\d{9,10})$`, 'i');
}
