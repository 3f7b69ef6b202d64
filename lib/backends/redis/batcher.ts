import { createHash } from 'node:crypto';
import { nextTick, setImmediate, systemClock } from '../../core/runtime/clock';
import { Timeouts } from '../kit/timeouts';
import { messageOf } from '../kit/unavailable';
import { isCluster, type OwnRedisClient, statusOf } from './connection/client';
import { ConnectionErrors } from './connection/connection-errors';
import { backendClosed, describeTimeout, isCrossSlot, unavailable } from './connection/failures';
import type { RedisSettings } from './connection/options';
import { ConnectionProbe } from './connection/probe';
import { argsWhileDropping, DroppedReleases } from './dropped-releases';
import type { EvictionCheck } from './eviction/eviction-check';
import type { FailoverGate } from './failover-gate';
import { Operation, type OperationCallbacks, type OperationOwner, PARTS } from './operation';
import type { OperationArgs } from './operations';
import { ReplicaWaits } from './replica-waits';
import { SCRIPT } from './script';
import { Topology } from './topology';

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

/**
 * Batches the operations of one event loop iteration into shared script calls, if the server has shown that it is a
 * single Redis. Sends nothing before the client is ready, since the client would queue commands for as long as the
 * server is down.
 */
export class Batcher implements OperationOwner {
  readonly connectionErrors: ConnectionErrors;
  readonly topology: Topology;
  readonly #isCluster: boolean;
  /** The operations to send at the end of this iteration of the event loop. */
  #queue: Operation[] = [];
  /** The timeouts of all pending operations. */
  readonly #timeouts = new Timeouts<Operation>(systemClock);
  readonly #probe: ConnectionProbe;
  readonly #waits: ReplicaWaits | undefined;
  readonly #dropped: DroppedReleases;
  #onIdle: (() => void) | undefined;
  /** The number of lost connections. After a reconnection, the client may resend the requests that were in flight. */
  #disconnects = 0;
  #isClosed = false;

  constructor(
    private readonly client: OwnRedisClient,
    readonly settings: Pick<RedisSettings, 'commandTimeout' | 'notifications' | 'replicas' | 'options'>,
    private readonly eviction: EvictionCheck,
    readonly gate: FailoverGate,
  ) {
    this.#isCluster = isCluster(client);
    this.connectionErrors = new ConnectionErrors(client, settings.options);
    this.#probe = new ConnectionProbe(client, settings.commandTimeout / PARTS);
    this.topology = new Topology(client, {
      mayCheck: settings.notifications, // the option is meant for proxies
      onChecked: () => this.resume(),
      onSeveralShards: () => gate.onSeveralShards(),
    });
    this.#dropped = new DroppedReleases(gate, ({ keys, args }) => {
      this.request(keys, args).catch(() => undefined);
    });

    const requeue = (): void => {
      for (const operation of this.#queue.splice(0)) this.enqueue(operation);
    };
    this.#waits = settings.replicas && new ReplicaWaits(client, settings.replicas, requeue);

    client.on('close', () => {
      this.#disconnects++;
    });
    client.on('ready', () => this.resume());
  }

  /** Sends the operations that were held back while the client was disconnected, or after a failover. */
  resume(): void {
    for (const operation of this.#timeouts.pending) {
      if (operation.isWaiting) this.enqueue(operation);
    }
    this.#dropped.resendIfAllowed();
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
    return this.gate.blockReason ?? describeTimeout(this.client, this.settings.commandTimeout);
  }

  /**
   * If the server is reachable but `Membership` blocks new locks, an error that explains why. Otherwise `undefined`.
   */
  get refusal(): Error | undefined {
    const { blockReason } = this.gate;
    return blockReason === undefined ? undefined : unavailable(`Redis ${blockReason}`);
  }

  send(keys: readonly string[], args: OperationArgs, callbacks: OperationCallbacks): Operation {
    const operation = new Operation(this, keys, args, callbacks);
    this.#timeouts.start(operation, this.settings.commandTimeout / PARTS);
    this.enqueue(operation);
    return operation;
  }

  /** Sends an operation like `send`, but returns a promise. @throws LockUnavailableError */
  request(keys: readonly string[], args: OperationArgs): Promise<Operation> {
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
   * Queues an operation for the end of this event loop iteration, or holds it back while the client is disconnected.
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
    if (this.#queue.length > 1) this.topology.checkIfNeeded(this.#queue[0]!.keys[0]!);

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
      const isAdmitted = this.gate.admits(operation.kind.effect, now, operation.continuesLock);
      operation.isWaiting = !isAdmitted || this.topology.isChecking;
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
    if (!this.topology.allowsBatches) return 1;
    const spread = Math.max(MIN_BATCH, Math.ceil(count / BATCHES));
    return Math.min(MAX_BATCH, spread);
  }

  #send(batch: readonly Operation[], command: 'evalsha' | 'eval', sentAt: number): void {
    const disconnects = this.#disconnects;
    const { isDropping } = this.#dropped;
    const request = this.#runScript(batch, command, isDropping);
    for (const operation of batch) {
      operation.request = request;
      operation.sentAt = sentAt;
    }

    const onReply = (values: unknown): void => {
      this.#probe.onReply(sentAt);
      this.connectionErrors.onReply();
      const hasDisconnected = disconnects !== this.#disconnects;
      const wasResent = hasDisconnected || (this.#isCluster && systemClock.now() - sentAt >= RESEND_DELAY);
      const replies = Array.isArray(values) ? values : [values]; // the reply to a single operation may not be in a list
      for (let i = 0; i < batch.length; i++) batch[i]!.onReply(replies[i], wasResent);

      if (isDropping) this.#dropped.add(batch);
    };
    request.then(onReply, (error: unknown) => this.#onError(batch, sentAt, error));
  }

  #runScript(batch: readonly Operation[], command: 'evalsha' | 'eval', isDropping: boolean): Promise<unknown> {
    const keys: string[] = [];
    const args: string[] = [];
    for (const operation of batch) {
      keys.push(...operation.keys);
      args.push(...(isDropping ? argsWhileDropping(operation) : operation.args));
    }

    const script = command === 'eval' ? SCRIPT : SHA;
    const needsReplicas = this.#waits && batch.some(({ kind }) => kind.replicated);
    if (needsReplicas) return this.#replicate([command, script, keys.length, ...keys, ...args], batch);
    return this.client[command](script, keys.length, ...keys, ...args);
  }

  #onError(batch: readonly Operation[], sentAt: number, error: unknown): void {
    if (messageOf(error).startsWith('NOSCRIPT')) {
      this.#send(batch, 'eval', sentAt);
    } else if (batch.length > 1 && isCrossSlot(error)) {
      this.topology.noteSeveralShards();
      for (const operation of batch) this.enqueue(operation); // none of them has run
    } else {
      for (const operation of batch) operation.onError(error);
    }
  }

  async #replicate(command: unknown[], batch: readonly Operation[]): Promise<unknown> {
    const { values, unconfirmed } = await this.#waits!.run(command);
    for (const operation of batch) operation.unconfirmed = unconfirmed;
    return values;
  }
}
