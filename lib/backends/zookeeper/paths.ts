/**
 * Characters that ZooKeeper does not allow in a name: control characters, surrogates (so all characters beyond 16
 * bits), private-use characters and noncharacters.
 * https://zookeeper.apache.org/doc/current/zookeeperProgrammers.html#ch_zkDataModel
 */
const INVALID = '\\u0000-\\u001f\\u007f-\\u009f\\ud800-\\uf8ff\\ufff0-\\u{10ffff}';
const INVALID_IN_PATH = new RegExp(`[${INVALID}]`, 'u');
const INVALID_IN_KEY = new RegExp(`[%/${INVALID}]`, 'gu');

/**
 * The name of the node below the root that contains the heartbeat nodes.
 * It cannot collide with a key, since `%` in keys is encoded.
 */
const HEARTBEATS = '%sessions';

/**
 * Encodes a key as a node name, by percent-encoding slashes, percent signs and characters that ZooKeeper
 * does not allow.
 */
export function nodeNameOf(key: string): string {
  if (key === '.' || key === '..') return key.replaceAll('.', '%2E');
  return key.replace(INVALID_IN_KEY, percentEncode);
}

function percentEncode(character: string): string {
  const bytes = [...Buffer.from(character)];
  return bytes.map((byte) => '%' + byte.toString(16).toUpperCase().padStart(2, '0')).join('');
}

/**
 * Decodes a node name to its key. Returns `undefined` if no key encodes to this name, such as another
 * client's `50%-off`.
 */
export function keyOf(name: string): string | undefined {
  try {
    const key = decodeURIComponent(name);
    return nodeNameOf(key) === name ? key : undefined;
  } catch {
    return undefined;
  }
}

/** Returns why a path is invalid, as a clause that ends an error message, or `undefined` if the path is valid. */
export function faultOf(path: string): string | undefined {
  if (!path.startsWith('/')) return 'which does not begin with a slash';
  if (path === '/') return undefined;

  const names = path.split('/').slice(1);
  if (names.includes('')) return 'which has an extra slash';
  if (names.includes('.') || names.includes('..')) return 'and ZooKeeper does not allow "." and ".."';
  if (INVALID_IN_PATH.test(path)) return 'which has characters that ZooKeeper does not allow';
  if (names[0] === 'zookeeper') return 'and ZooKeeper reserves "/zookeeper"';
  return undefined;
}

export function join(parent: string, name: string): string {
  return parent === '/' ? `/${name}` : `${parent}/${name}`;
}

export function parentOf(path: string): string {
  return path.slice(0, path.lastIndexOf('/')) || '/';
}

/** Returns whether `path` is the root or one of its descendants. */
export function isBelow(root: string, path: string): boolean {
  return path === root || path.startsWith(join(root, ''));
}

export function heartbeatPath(root: string, sessionId: string): string {
  return join(join(root, HEARTBEATS), sessionId);
}
