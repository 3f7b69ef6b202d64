import { createHash } from 'node:crypto';
import { nextTick, setImmediate, systemClock } from '../../core/runtime/clock';
import { Timeouts } from '../kit/timeouts';
import { explainHost, withAddress, messageOf } from '../kit/unavailable';
import { isCluster, type OwnRedisClient, statusOf } from './connection/client';
import {
  backendClosed,
  describeTimeout,
  isCrossSlot,
  isFailedSelect,
  isPermanent,
  unavailable,
} from './connection/failures';
import type { RedisSettings } from './connection/options';
import { addressOf } from './connection/location';
import { ConnectionProbe } from './connection/probe';
import type { EvictionCheck } from './eviction/eviction-check';
import type { FailoverGate } from './failover-gate';
import { Operation, type OperationCallbacks, type OperationOwner, PARTS } from './operation';
import { ReplicaWaits } from './replica-waits';
import { SCRIPT } from './script';
import { type Topology, topologyOf } from './topology';

const SHA = createHash('sha1').update(SCRIPT).digest('hex');

/** The maximum number of operations in one command. A full batch blocks Redis for less than a millisecond. */
const MAX_BATCH = 128;

/**
 * A large queue is split into this many commands, so that the server runs one command while the client
 * prepares the next.
 */
const BATCHES = 4;
const MIN_BATCH = 32;

/**
 * The minimum delay before a Cluster client silently resends a command, in ms.
 * A slower reply may mean that the command ran twice.
 */
const RESEND_DELAY = 100;

/** The delay before the topology is checked again after a temporary error, such as LOADING, in ms. */
const RECHECK_AFTER = 10_000;

/**
 * Batches the operations of one event loop iteration into shared script calls, if the server has shown that it is a
 * single Redis. Sends nothing before the client is ready, since the client would queue commands for as long as the
 * server is down.
 */
export class Batcher implements OperationOwner {
  readonly #isCluster: boolean;
  /** The operations to send at the end of this turn of the event loop. */
  #queue: Operation[] = [];
  /** The timeouts of all pending operations. */
  readonly #timeouts = new Timeouts<Operation>(systemClock);
  readonly #probe: ConnectionProbe;
  readonly #waits: ReplicaWaits | undefined;
  /**
   * The releases that were sent while a failover blocked new locks.
   * They were sent as `drop`, which does not pass the lock to a waiter.
   */
  readonly #dropped: Operation[] = [];
  #onIdle: (() => void) | undefined;
  /** The number of lost connections. After a reconnection, the client may resend the requests that were in flight. */
  #disconnects = 0;
  #isClosed = false;
  /** Checked before the first batch of a connection. All operations wait for that check. */
  #topology: Topology | 'checking' | undefined;
  /** The last connection error. Cleared when the connection works again. */
  connectionError: unknown;
  /** Whether locks may be on different shards: on a Cluster, or behind one address (see `#split`). */
  hasSeveralSlots: boolean;

  constructor(
    private readonly client: OwnRedisClient,
    readonly settings: Pick<RedisSettings, 'commandTimeout' | 'notifications' | 'replicas' | 'options'>,
    private readonly eviction: EvictionCheck,
    /** Decides which operations may be sent after a failover. If undefined, no operation is blocked. */
    readonly gate?: FailoverGate,
  ) {
    this.#isCluster = isCluster(client);
    this.hasSeveralSlots = this.#isCluster;
    if (!settings.notifications) this.#topology = 'unknown'; // the option is meant for proxies
    this.#probe = new ConnectionProbe(client, settings.commandTimeout / PARTS);

    const requeue = (): void => {
      for (const operation of this.#queue.splice(0)) this.enqueue(operation);
    };
    this.#waits = settings.replicas && new ReplicaWaits(client, settings.replicas, requeue);

    client.on('error', (error: unknown) => {
      this.connectionError = withAddress(explainHost(error, settings.options), addressOf(client));
    });
    client.on('close', () => {
      this.#disconnects++;
      // The address may lead to another server next.
      // An interrupted check is not repeated at once: INFO makes some proxies disconnect.
      if (this.#topology === 'single') this.#topology = undefined;
      else if (this.#topology) this.#topology = 'unknown';
    });
    client.on('ready', () => {
      // ioredis also calls a connection ready if its database was refused.
      if (!isFailedSelect(this.connectionError)) this.connectionError = undefined;
      this.resume();
    });
  }

  /** Sends the operations that were held back while the client was disconnected, or after a failover. */
  resume(): void {
    for (const operation of this.#timeouts.pending) {
      if (operation.isWaiting) this.enqueue(operation);
    }
    this.#grantDropped();
  }

  /** A promise that resolves once all pending operations have finished, or `undefined` if no operation is pending. */
  get idle(): Promise<void> | undefined {
    if (this.#timeouts.pending.size === 0) return undefined;
    return new Promise((resolve) => {
      this.#onIdle = resolve;
    });
  }

  /** Describes, for an error message, why an operation got neither a reply nor an error. */
  get timeoutReason(): string {
    return this.gate?.blockReason ?? describeTimeout(this.client, this.settings.commandTimeout);
  }

  /**
   * If the server is reachable but `Membership` blocks new locks, an error that explains why. Otherwise `undefined`.
   */
  get refusal(): Error | undefined {
    const blockReason = this.gate?.blockReason;
    return blockReason === undefined ? undefined : unavailable(`Redis ${blockReason}`);
  }

  get #blocksNewLocks(): boolean {
    return this.gate !== undefined && (this.gate.isDelaying || this.gate.blockReason !== undefined);
  }

  send(keys: readonly string[], args: readonly string[], callbacks: OperationCallbacks): Operation {
    const operation = new Operation(this, keys, args, callbacks);
    this.#timeouts.start(operation, this.settings.commandTimeout / PARTS);
    this.enqueue(operation);
    return operation;
  }

  /** Sends an operation like `send`, but returns a promise. @throws LockUnavailableError */
  request(keys: readonly string[], args: readonly string[]): Promise<Operation> {
    return new Promise((onReply, onError) => {
      this.send(keys, args, { onReply, onError });
    });
  }

  /** Fails all pending operations except releases, since the backend is being closed. */
  failPending(): void {
    for (const operation of this.#timeouts.pending) {
      if (!operation.isRelease) operation.fail(backendClosed());
    }
  }

  /** Fails all pending and later operations. */
  close(): void {
    this.#isClosed = true;
    for (const operation of this.#timeouts.pending) operation.fail(backendClosed());
  }

  /**
   * Queues an operation for the end of this turn of the event loop, or holds it back while the client is disconnected.
   */
  enqueue(operation: Operation): void {
    if (this.#isClosed) {
      nextTick(() => operation.fail(backendClosed()));
      return;
    }

    const status = statusOf(this.client);
    const isConnected = status === 'ready' || status === 'wait';
    operation.isWaiting = !isConnected;
    if (operation.isWaiting) return;

    this.#queue.push(operation);
    if (this.#queue.length > 1) return; // the first operation has scheduled the flush

    // Under load, flush with `setImmediate`: each incoming HTTP request runs in its own tick, so `nextTick` would not
    // batch across them.
    const schedule = this.#timeouts.pending.size > 1 ? setImmediate : nextTick;
    schedule(this.#flush);
  }

  /** Stops the callbacks and retries of an operation. Its last request may still reach the server. */
  end(operation: Operation): void {
    operation.isDone = true;
    this.#timeouts.stop(operation);
    if (this.#onIdle && this.#timeouts.pending.size === 0) this.#onIdle();
  }

  /** Probes the connection, and restarts the operation's timer. Called repeatedly while the operation has no reply. */
  onDelay(operation: Operation): void {
    this.#timeouts.start(operation, this.settings.commandTimeout / PARTS);
    if (!operation.isDelayed) this.#probe.check();
  }

  readonly #flush = (): void => {
    if (this.#waits?.isBlocked) return;

    const now = systemClock.now();
    const mustCheckTopology = !this.#topology && this.#queue.length > 1 && !this.hasSeveralSlots;
    if (mustCheckTopology) void this.#checkTopology();

    const operations = this.#drainQueue(now);
    this.eviction.beforeSending(operations, now);

    const size = this.#batchSize(operations.length);
    for (let i = 0; i < operations.length; i += size) this.#send(operations.slice(i, i + size), 'evalsha', now);
  };

  /** Empties the queue. Returns the operations that may be sent at the local time `now`, and holds back the others. */
  #drainQueue(now: number): Operation[] {
    const operations: Operation[] = []; // releases first, so that the same command can grant the released locks
    const others: Operation[] = [];
    for (const operation of this.#queue) {
      if (operation.isDone) continue;
      const isBlocked = this.gate?.admits(operation.args[0]!, now, operation.continuesLock) === false;
      operation.isWaiting = isBlocked || this.#topology === 'checking';
      if (operation.isWaiting) continue;

      if (operation.isRelease) operations.push(operation);
      else others.push(operation);
    }

    operations.push(...others);
    this.#queue = [];
    return operations;
  }

  /** Returns how many of `count` operations share one command. */
  #batchSize(count: number): number {
    if (this.hasSeveralSlots || this.#topology !== 'single') return 1;
    const spread = Math.max(MIN_BATCH, Math.ceil(count / BATCHES));
    return Math.min(MAX_BATCH, spread);
  }

  async #checkTopology(): Promise<void> {
    this.#topology = 'checking';
    this.#topology = await topologyOf(this.client, this.#queue[0]!.keys[0]!).catch((error: unknown) => {
      const forgetTopology = (): void => {
        this.#topology = undefined;
      };
      if (!isPermanent(error)) systemClock.setTimeout(forgetTopology, RECHECK_AFTER).unref?.();
      return 'unknown' as const;
    });

    if (this.#topology === 'sharded') this.#split([]);
    this.resume();
  }

  #send(batch: readonly Operation[], command: 'evalsha' | 'eval', sentAt: number): void {
    const disconnects = this.#disconnects;
    const keys: string[] = [];
    const args: string[] = [];
    const dropped: Operation[] = [];
    for (const operation of batch) {
      keys.push(...operation.keys);
      // After a failover, a release must not grant the lock to a waiter until all locks are restored: another process
      // may hold the lock.
      const isDropped = operation.isRelease && this.#blocksNewLocks;
      if (isDropped) {
        args.push('drop', operation.args[1]!);
        dropped.push(operation);
      } else {
        args.push(...operation.args);
      }
    }

    const script = command === 'eval' ? SCRIPT : SHA;
    // Skip the wait for replicas if the batch is one two-argument operation, such as `release`: a lost release only
    // prolongs the lock. A new primary may have no replica yet, and that must not hold up restoring the locks.
    const needsReplicas = args.length > 2 && args[0] !== 'reclaimStrictly';
    const request =
      this.#waits && needsReplicas
        ? this.#replicate([command, script, keys.length, ...keys, ...args], batch)
        : this.client[command](script, keys.length, ...keys, ...args);
    for (const operation of batch) {
      operation.request = request;
      operation.sentAt = sentAt;
    }

    const onReply = (values: unknown): void => {
      this.#probe.onReply(sentAt);
      if (isFailedSelect(this.connectionError)) this.connectionError = undefined;
      const hasDisconnected = disconnects !== this.#disconnects;
      const wasResent = hasDisconnected || (this.#isCluster && systemClock.now() - sentAt >= RESEND_DELAY);
      const replies = Array.isArray(values) ? values : [values]; // the reply to a single operation may not be in a list
      for (let i = 0; i < batch.length; i++) batch[i]!.onReply(replies[i], wasResent);

      if (dropped.length === 0) return;
      this.#dropped.push(...dropped);
      this.#grantDropped();
    };
    request.then(onReply, (error: unknown) => {
      if (messageOf(error).startsWith('NOSCRIPT')) {
        this.#send(batch, 'eval', sentAt);
      } else if (batch.length > 1 && isCrossSlot(error)) {
        this.#split(batch);
      } else {
        for (const operation of batch) operation.onError(error);
      }
    });
  }

  /**
   * Disables batching, since there are several shards.
   * Requeues the operations of a batch that CROSSSLOT has rejected before they ran.
   */
  #split(batch: readonly Operation[]): void {
    if (!this.hasSeveralSlots) this.gate?.warnOfShards?.();
    this.hasSeveralSlots = true;
    for (const operation of batch) this.enqueue(operation);
  }

  /**
   * Resends the releases in `#dropped` once a failover no longer blocks new locks, so that the released locks pass to
   * their waiters.
   */
  #grantDropped(): void {
    if (this.#dropped.length === 0 || this.#blocksNewLocks) return;
    for (const { keys, args } of this.#dropped.splice(0)) this.request(keys, args).catch(() => undefined);
  }

  async #replicate(command: unknown[], batch: readonly Operation[]): Promise<unknown> {
    const { values, unconfirmed } = await this.#waits!.run(command);
    for (const operation of batch) operation.unconfirmed = unconfirmed;
    return values;
  }
}
