import type { Claim } from '../../core/backend';

/**
 * The keys of one lock, in the order that the script expects. The braces put them into one slot of a Cluster, since Redis only
 * hashes the text between the first `{` and the next `}`, unless it is empty.
 */
export function keysOf(key: string): readonly string[] {
  const lock = nameOf(key);
  return [lock, `${lock}:shared`, `${lock}:queue`, `${lock}:claims`, `${lock}:fence`, `${lock}:permits`];
}

/** Where it is kept when work was done. */
export function doneKeyOf(key: string): string {
  return `${nameOf(key)}:done`;
}

const UNUSUAL = '}{lock}';

function nameOf(key: string): string {
  return key.startsWith('}') ? `${UNUSUAL}${key}}` : `{${key}}`;
}

/** The key of a lock that one of its keys belongs to while it is held or waited for; `undefined` for all others. */
export function lockIn(name: string): string | undefined {
  const [, lock] = /^(.*\})(?::shared|:queue)?$/s.exec(name) ?? [];
  if (lock?.startsWith(UNUSUAL)) return lock.slice(UNUSUAL.length, -1);
  return lock?.startsWith('{') ? lock.slice(1, -1) : undefined;
}

/**
 * What SCAN has to match, for all locks whose keys begin with the prefix.
 *
 * @param before - what the client puts before every key
 */
export function patternsFor(prefix: string, before: string): readonly string[] {
  const starts = [...(prefix.startsWith('}') ? [] : ['{']), ...(/^(?!\})./s.test(prefix) ? [] : [UNUSUAL])];
  return starts.map((start) => `${(before + start + prefix).replace(/[*?[\]\\^-]/g, '\\$&')}*`);
}

/** How nestlock names a holder: a UUID, and its label if it has one. */
const OWN_ID = /^[\da-f-]{36}(?::(.*))?$/s;

/** The label of a holder, if it has one. The id of another lock library may be a secret. */
export function labelOf(id: string): string | undefined {
  const [, label] = OWN_ID.exec(id) ?? [];
  try {
    return label && decodeURIComponent(label);
  } catch {
    return label; // of an older version, which wrote a space as "_", and "%" as it is
  }
}

/** The id of a claim in Redis. Spaces separate the parts of a message, so those of the label are written as in a URL. */
export function idOf({ holder, label }: Claim): string {
  if (label === undefined) return holder;
  return `${holder}:${label.replace(/\p{Cs}/gu, '\uFFFD').replace(/[\s%]/g, encodeURIComponent)}`;
}

/** Whether a holder in Redis may be of nestlock. Other lock libraries may use the same id again. */
export function isOwn(id: string): boolean {
  return OWN_ID.test(id);
}

/** The limit of shared holders. 0 for none, since there are never that many. */
export function limitOf({ permits }: Claim): number {
  return permits < 1e9 ? permits : 0;
}

/** Rounds up, since Redis needs whole ms, and a lease must not end earlier there than here. */
export function wholeMs(ttl: number): string {
  return String(Math.ceil(ttl));
}
