import type { Loss } from '../../core/backend';
import { Alarm } from '../../core/runtime/alarm';
import type { Clock } from '../../core/runtime/clock';
import { Addresses } from './addresses';
import { Backlog } from './backlog';
import { Code } from './client';
import { Connection, type Credentials } from './connection';
import type { Driver } from './driver';
import { isConnectionLoss, ZooKeeperError } from './failures';
import { NodeBudget } from './node-budget';
import type { ZooKeeperSettings } from './options';
import { heartbeatPath } from './paths';
import type { Requests } from './requests';
import { SessionLease } from './session-lease';
import { Watches } from './watches';

/** How many heartbeats are sent during one session timeout. */
const HEARTBEATS = 6;
/**
 * The interval for checking whether a connection attempt has failed, in ms. Also the initial delay between attempts.
 */
const TICK = 20;
/**
 * The longest delay between connection attempts, in ms.
 * Also limits the connect timeout of the first attempt at each address.
 */
const MAX_DELAY = 1_000;

/**
 * Default client options. With the standard `response_counter_limit`, the client mistakes a response in many chunks for
 * an expired session.
 */
const DEFAULTS = { debug_level: 0, response_counter_limit: 2 ** 31 - 1 };

/** A grant that ends with the session. */
export interface SessionGrant {
  lose(loss: Loss): void;
  /** Called after each accepted heartbeat. */
  onRenewed(): void;
}

/**
 * A ZooKeeper session, which can span several connections. It is renewed by heartbeats, which write to the session's
 * own node. A read would not prove that the session is alive, because a follower that is cut off from the leader
 * still serves reads.
 */
export class Session {
  readonly watches = new Watches((path) => this.requests.watch(path));
  readonly grants = new Set<SessionGrant>();
  readonly budget = new NodeBudget();
  readonly backlog: Backlog;
  /** Why the session cannot be used, if that is known. */
  problem: Error | undefined;
  /** The session timeout that the server granted, in ms. */
  timeout: number;
  /** The session ID. Empty until the first connection. */
  id = '';
  #connection: Connection | undefined;
  #credentials: Credentials | undefined;
  readonly #lease = new SessionLease();
  /**
   * Whether the session is connected and its last heartbeat was accepted.
   * Like `isOver` and `isHeartbeatSlow`, it is read-only outside this class.
   */
  isUsable = false;
  isOver = false;
  /** Whether the latest heartbeat takes longer than the interval between heartbeats. If that lasts, locks expire. */
  isHeartbeatSlow = false;
  #isConnected = false;
  /** When the last connection attempt began. */
  #connectingSince!: number;
  readonly #addresses: Addresses;
  #heartbeat: Promise<void> | undefined;
  /**
   * How long a heartbeat may take before the server counts as silent, in ms.
   * It rises with slow replies, and decays with fast ones.
   */
  #tolerance = 0;
  /** Schedules the next heartbeat, or the next check of a connection attempt. */
  readonly #alarm: Alarm;

  /** @param onChange - called when `isUsable`, `isOver` or `problem` has changed, but never by the constructor */
  constructor(
    private readonly Driver: Driver,
    private readonly settings: ZooKeeperSettings,
    private readonly clock: Clock,
    private readonly onChange: () => void,
  ) {
    this.timeout = settings.sessionTimeout;
    this.backlog = new Backlog(this, settings.commandTimeout, clock);
    this.#addresses = new Addresses(settings, clock);
    this.#alarm = new Alarm(clock).unref();
    void this.#connect();
  }

  /** The request methods of the latest connection, which exists once the session has been usable. */
  get requests(): Requests {
    return this.#connection!.requests;
  }

  /** Until when the session is certainly alive, on the backend's clock. */
  get validUntil(): number {
    return this.#lease.validUntil;
  }

  /** Sends a heartbeat, unless one is pending. Resolves with `validUntil`. @throws ZooKeeperError */
  async renew(): Promise<number> {
    if (!this.#isConnected) throw new ZooKeeperError(Code.connectionLoss, 'set', 'heartbeat');
    await this.#sendHeartbeat();
    return this.validUntil;
  }

  /** Closes the session. The server deletes all its nodes. */
  end(): void {
    if (this.isOver) return;
    this.#end(new Error('The session with ZooKeeper was closed'));
    this.#connection?.close();
  }

  /** Stops the heartbeats, so that `validUntil` is no longer extended. */
  stopRenewing(): void {
    this.#alarm.stop();
  }

  /**
   * Connects to the next server only. Given the whole list, the driver could wait for an unresponsive server until the
   * session expires.
   */
  async #connect(): Promise<void> {
    const addresses = this.#addresses;
    if (addresses.isRoundOver) await addresses.nextRound();
    if (this.isOver) return;

    const address = addresses.next();
    if (address === undefined) {
      this.#setUsable(false, new Error(`No address was found for "${this.settings.connect}"`));
      this.#alarm.set(MAX_DELAY, () => void this.#connect());
      return;
    }

    const { chroot, auth, options } = this.settings;
    const config = { ...DEFAULTS, ...options, connect: address + chroot, timeout: this.timeout, ...this.#credentials };
    this.#connectingSince = this.clock.now();
    const connection: Connection = new Connection(this.Driver, config, {
      onConnected: () => this.#connected(connection),
      onDisconnected: (code) => this.#disconnected(code),
      onNodeEvent: (path) => this.watches.notify(path),
      onReply: () => this.backlog.onReply(),
    });
    this.#connection = connection;
    // A failure closes the client.
    if (auth !== undefined) void connection.requests.authenticate(auth).catch(() => undefined);

    this.#superviseConnecting(connection);
  }

  /** Checks the connection attempt at each tick, and starts the next attempt if it has failed or takes too long. */
  #superviseConnecting(connection: Connection): void {
    const addresses = this.#addresses;
    const halfSession = this.timeout / 2;
    const timePerAddress = Math.min(MAX_DELAY, halfSession / addresses.count);
    const connectTimeout = Math.min(halfSession, timePerAddress * addresses.backoff);
    const deadline = this.#connectingSince + connectTimeout;

    const check = (): void => {
      const isLate = this.clock.now() >= deadline;
      if (!isLate && !connection.hasFailed) {
        this.#alarm.set(TICK, check);
        return;
      }

      connection.close();
      const delay = isLate ? 0 : Math.min(MAX_DELAY, TICK * addresses.backoff);
      this.#alarm.set(delay, () => void this.#connect());
    };
    this.#alarm.set(TICK, check);
  }

  #connected(connection: Connection): void {
    const fault = this.#resumeFaultOf(connection);
    if (fault !== undefined) {
      this.#end(new Error(fault));
      connection.close();
      return;
    }

    this.#isConnected = true;
    this.#addresses.reset();
    this.timeout = connection.timeout;

    if (this.#credentials) this.#lease.resumed(this.#connectingSince, this.timeout);
    else this.#lease.created(this.#connectingSince, this.timeout);

    this.#credentials = connection.credentials;
    this.id = this.#credentials.client_id;
    this.#sendHeartbeat().catch(() => undefined);
  }

  /** Returns why the connection does not continue this session, or `undefined` if it does or is the first one. */
  #resumeFaultOf(connection: Connection): string | undefined {
    if (!this.#credentials) return undefined;

    // Held locks rely on a resumed session keeping its ID and timeout.
    // Check this, because the driver's resume options are undocumented.
    if (connection.credentials.client_id !== this.id) {
      return 'The package "zookeeper" did not continue the session. Update nestlock';
    }
    if (connection.timeout < this.timeout) {
      return `ZooKeeper shortened the session timeout from ${this.timeout} ms to ${connection.timeout}`;
    }
    return undefined;
  }

  #disconnected(code: number | undefined): void {
    if (this.isOver) return;
    this.#isConnected = false;
    this.#heartbeat = undefined;
    this.#alarm.stop();

    if (code === undefined) {
      this.#setUsable(false, undefined);
      void this.#connect();
    } else if (code === Code.sessionExpired) {
      this.#end(new Error('The session with ZooKeeper has expired'));
    } else {
      this.problem = new ZooKeeperError(Code.authFailed, 'authenticate', 'digest');
      this.#end(new Error('ZooKeeper refused the authentication', { cause: this.problem }));
    }

    this.watches.notifyAll(new ZooKeeperError(Code.connectionLoss, 'watch', '*'));
  }

  #end(cause: Error): void {
    this.isOver = true;
    this.isUsable = false;
    this.#isConnected = false;
    this.#alarm.stop();
    for (const grant of [...this.grants]) grant.lose({ reason: 'session', cause });
    this.onChange();
  }

  #setUsable(isUsable: boolean, problem: Error | undefined): void {
    if (isUsable === this.isUsable && problem?.message === this.problem?.message) return;
    this.isUsable = isUsable;
    this.problem = problem;
    this.onChange();
  }

  /** Sends a heartbeat unless one is in flight. */
  #sendHeartbeat(): Promise<void> {
    if (this.#heartbeat) return this.#heartbeat;

    this.#scheduleHeartbeat(this.clock.now());
    const heartbeat = this.#renewLease().finally(() => {
      if (this.#heartbeat === heartbeat) this.#heartbeat = undefined;
    });
    this.#heartbeat = heartbeat;
    return heartbeat;
  }

  /**
   * Schedules the next heartbeat. If the server has sent nothing by then, moves the session, because the client would
   * only notice after the locks have expired. Another server must respond first: if the network is slow, reconnecting
   * would only lose more time.
   */
  #scheduleHeartbeat(lastSentAt: number): void {
    const connection = this.#connection!;
    const { replies } = connection.requests;
    const isSilent = (): boolean => connection.requests.replies === replies;
    const move = (): void => {
      if (!isSilent()) return;
      this.#tolerance = this.timeout / 2; // the next server may be just as slow
      connection.abandon();
    };

    this.#alarm.set(this.timeout / HEARTBEATS, () => {
      if (!this.#heartbeat) {
        this.#sendHeartbeat().catch(() => undefined);
        return;
      }

      this.isHeartbeatSlow = true;
      this.#scheduleHeartbeat(lastSentAt);
      const isOverdue = isSilent() && this.clock.now() - lastSentAt > this.#tolerance;
      if (isOverdue) this.#addresses.selectResponsive(this.timeout / HEARTBEATS).then(move, () => undefined);
    });
  }

  async #renewLease(): Promise<void> {
    const connection = this.#connection;
    const path = heartbeatPath(this.settings.root, this.id);
    const sentAt = this.clock.now();

    try {
      await this.requests.writeEphemeral(path, this.settings);
      if (connection !== this.#connection) throw new ZooKeeperError(Code.connectionLoss, 'set', path);

      const answeredAt = this.clock.now();
      const duration = answeredAt - sentAt;
      this.#lease.written(sentAt, answeredAt);
      this.isHeartbeatSlow = duration > this.timeout / HEARTBEATS;
      this.#tolerance = Math.max(2 * duration, 0.8 * this.#tolerance);
      this.#setUsable(true, undefined);
      for (const grant of this.grants) grant.onRenewed();
    } catch (error) {
      if (!isConnectionLoss(error) && !this.isOver) this.#setUsable(false, error as Error);
      throw error;
    }
  }
}
