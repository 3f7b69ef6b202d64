/** Maps option names from other libraries to nestlock's equivalents. */
const SYNONYMS: readonly (readonly [words: RegExp, names: readonly string[]])[] = [
  [/deadline|persistent|misfire|missed/i, ['catchUp']],
  [/least/i, ['minHold']],
  [/lease|expir|duration|atMost|^lockT|^[ep]x$/i, ['ttl', 'sessionTimeout']],
  [/^((command|query|request|response)?_?timeout(ms)?)$/i, ['waitTimeout', 'wait', 'commandTimeout']],
  [/^(?!no).*(timeout|wait|retr(y|ies)|attempt)/i, ['waitTimeout', 'wait']],
  [/abort|cancel/i, ['signal']],
  [/concurren|limit|^max$/i, ['permits']],
  [/shared|read/i, ['mode']],
  [/skip|nowait|block/i, ['onBusy', 'skip']],
  [/^(once|remember|every|for)$/i, ['once', 'remember']],
  [/^(connection)?name$/i, ['instance']],
  [/^(name|identifier|owner|resource)$/i, ['key', 'label']],
  [/namespace|prefix/i, ['prefix', 'keyPrefix']],
  [/^(pass|auth)$/i, ['password']],
  [/^database$/i, ['db']],
  [/^socket$/i, ['host']],
  [/^(grace|failover)/i, ['grace']],
  [/^master/i, ['name']],
  [/^table|schema/i, ['table']],
  [/^synchroni[sz]e$/i, ['createTable']],
  [/^(root|startup)?nodes$/i, ['cluster', 'connect']],
  [/^(path|filename|database|url)$/i, ['file']],
  [/^(url|connection(string)?|servers|hosts|redis)$/i, ['url', 'connect']],
  [/^(client|datasource)$/i, ['pool']],
];

/**
 * Maps option names to the API that accepts them, so that the error for a misplaced option can say where it belongs.
 */
const ACCEPTED_BY: readonly (readonly [names: RegExp, owner: string])[] = [
  [/^(onBusy|returns|once)$/, '@DistributedLock'],
  [/^remember$/, 'once()'],
  [/^onShutdown$/, 'acquire()'],
  [/^(use(Factory|Class|Existing)|instance|isGlobal)$/, 'LockModule.forRootAsync()'],
  [/^busyStatus$/, '"exceptionFilter"'],
  [/^(ttl|prefix|confirmRelease|shutdownTimeout|backend|exceptionFilter)$/, 'LockModule.forRoot()'],
  [/^(waitTimeout|signal|mode|permits|minHold|maxHold|label|reentrant)$/, 'run()'],
  [/^(grace|replicas|sentinels|cluster)$/, 'redisBackend()'],
  [/^(strategy|table|createTable|maxConnections|attempts)$/, 'postgresBackend() and mysqlBackend()'],
  [/^(curator|root|sessionTimeout)$/, 'zookeeperBackend()'],
];

/** Returns a hint for an unknown option, or an empty string if there is none. */
export function adviceOn(name: string, known: object): string {
  const names = Object.keys(known);
  const other = suggestName(name, names);
  if (other !== undefined) return `Did you mean "${other}"?`;
  if (name === 'name' && 'backend' in known) return 'To name a module, pass "instance" next to the factory.';

  const owner = ACCEPTED_BY.find(([each]) => each.test(name))?.[1];
  if (owner !== undefined) return `It is an option of ${owner}.`;
  return names.includes('options') ? `For an option of the driver, write { options: { ${name}: … } }.` : '';
}

/** Returns the known name with the closest spelling or, if none is close, a known name with the same meaning. */
export function suggestName(name: string, known: readonly string[]): string | undefined {
  return closestSpelling(name, known) ?? synonymOf(name, known);
}

/** Returns the known name of which `name` is probably a misspelling. */
function closestSpelling(name: string, known: readonly string[]): string | undefined {
  const isNegated = (text: string): boolean => /^no(?!t)/i.test(text);
  const isOpposite = (candidate: string): boolean => /^(min.* max|max.* min)/i.test(`${name} ${candidate}`);
  const [best] = known
    .filter((candidate) => isNegated(candidate) === isNegated(name) && !isOpposite(candidate))
    .map((candidate) => ({ candidate, edits: editDistance(name.toLowerCase(), candidate.toLowerCase()) }))
    .sort((a, b) => a.edits - b.edits);
  if (!best) return undefined;

  const isClose = best.edits <= Math.max(2, name.length / 3);
  // Two edits can turn a short name into an unrelated word, so in that case also require the same first letter.
  // A typo that swaps two later letters counts as two edits, and is still recognised.
  const isRelated = best.edits < 2 || name.length > 5 || best.candidate[0] === name[0];
  return isClose && isRelated ? best.candidate : undefined;
}

/** Returns the known name that means the same as `name`. */
function synonymOf(name: string, known: readonly string[]): string | undefined {
  const names = SYNONYMS.flatMap(([words, ours]) => (words.test(name) ? ours : []));
  return names.find((each) => known.includes(each));
}

/** The Levenshtein distance, computed row by row. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, j) => j);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const substitute = row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(substitute, row[j]! + 1, next[j - 1]! + 1));
    }
    row = next;
  }
  return row[b.length]!;
}
