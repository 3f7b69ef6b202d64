import { randomInt } from 'node:crypto';
import { systemClock } from '../../core/runtime/clock';
import { isCluster, type RedisClient } from './connection/client';
import { isPermanent } from './connection/failures';

type Finding = 'single' | 'sharded' | 'unknown';

/** The delay before the topology is checked again after a temporary error, such as LOADING, in ms. */
const RECHECK_AFTER = 10_000;

const RUN_ID = "return redis.call('INFO', 'server'):match('run_id:%w+')";
const SAMPLES = 32;

interface TopologySettings {
  /** Whether the server may be asked. If not, operations never share a command. */
  readonly mayCheck: boolean;
  /** Called when a check has ended. */
  readonly onChecked: () => void;
  /** Called once, if the address turns out to have several shards. */
  readonly onSeveralShards: () => void;
}

/** Tracks whether the operations of several locks may share one command. */
export class Topology {
  /** Whether locks may be on different shards: on a Cluster, or behind one address. */
  hasSeveralSlots: boolean;
  /** `undefined` until the first batch of a connection is due. */
  #finding: Finding | 'checking' | undefined;

  constructor(
    private readonly client: RedisClient,
    private readonly settings: TopologySettings,
  ) {
    this.hasSeveralSlots = isCluster(client);
    if (!settings.mayCheck) this.#finding = 'unknown';

    client.on('close', () => {
      // The address may lead to another server next.
      // An interrupted check is not repeated at once: INFO makes some proxies disconnect.
      if (this.#finding === 'single') this.#finding = undefined;
      else if (this.#finding) this.#finding = 'unknown';
    });
  }

  get allowsBatches(): boolean {
    return !this.hasSeveralSlots && this.#finding === 'single';
  }

  /** Whether a check is in progress, for which all operations wait. */
  get isChecking(): boolean {
    return this.#finding === 'checking';
  }

  /** Begins a check, unless its result is known. @param key - a key that the Redis user may access */
  checkIfNeeded(key: string): void {
    if (!this.#finding && !this.hasSeveralSlots) void this.#check(key);
  }

  /** Disables batches for good. */
  noteSeveralShards(): void {
    if (!this.hasSeveralSlots) this.settings.onSeveralShards();
    this.hasSeveralSlots = true;
  }

  async #check(key: string): Promise<void> {
    this.#finding = 'checking';
    this.#finding = await topologyOf(this.client, key).catch((error: unknown) => {
      const forget = (): void => {
        this.#finding = undefined;
      };
      if (!isPermanent(error)) systemClock.setTimeout(forget, RECHECK_AFTER).unref?.();
      return 'unknown' as const;
    });

    if (this.#finding === 'sharded') this.noteSeveralShards();
    this.settings.onChecked();
  }
}

/**
 * Finds out whether one Redis server is behind the connection. A sharding proxy sends a script to the server of its
 * first key, so a batch would store the other locks on the wrong server. INFO alone proves nothing, because a proxy may
 * forward it to one of its servers. Scripts for random keys must therefore also reach the server that answers INFO.
 * Nothing is written.
 *
 * @param key - a key that the Redis user may access. The random keys differ from it only at the end of its hash tag
 */
async function topologyOf(client: RedisClient, key: string): Promise<Finding> {
  const randomKey = (): string => key.replace('}', `${randomInt(2 ** 47)}}`);
  const sample = (): Promise<unknown> => client.eval(RUN_ID, 1, randomKey());
  const runIds = await Promise.all(Array.from({ length: SAMPLES }, sample));
  const [id, ...others] = new Set(runIds);
  if (others.length > 0) return 'sharded';
  if (typeof id !== 'string') return 'unknown';

  const info = await client.info();
  return info.includes(id) ? 'single' : 'unknown';
}
