import { randomInt, randomUUID } from 'node:crypto';
import type { Claim } from '../../../core/backend';
import { sleepUnref, systemClock } from '../../../core/runtime/clock';
import { LockUnavailableError } from '../../../core/errors';
import { emitWarning } from '../../../core/input/checks';
import { atExit } from '../../../core/shutdown/process-exit';
import { manualPage } from '../../../core/runtime/manual';
import { messageOf } from '../../kit/unavailable';
import { type OwnRedisClient, statusOf } from '../connection/client';
import { isRefusal, isTemporary } from '../connection/failures';
import type { FailoverGate } from '../failover-gate';
import type { Effect } from '../operations';
import { JOIN, type JoinReply, KEYS, LEAVE } from './registry';
import { Confirmations, type Heartbeat } from './replicas';

/**
 * The interval between a process's heartbeats, and how long after its last heartbeat the process is
 * considered dead, in ms.
 */
const HEARTBEAT_INTERVAL = 2_000;
const MEMBER_TIMEOUT = 15_000;

/** A typical failover is assumed to lose only writes that are more recent than this, in ms. */
const DATA_LOSS_WINDOW = 5_000;

/**
 * How long a primary is trusted after a heartbeat that its replicas confirmed, in ms.
 * After that, a failover may have replaced it.
 */
const CONFIRMATION_TTL = 6_000;

/** How long the old primary may still answer commands, or keep a replica, after a failover, in ms. */
const OLD_PRIMARY_OVERLAP = 2_000;

/**
 * A process gives up after the server has refused the JOIN script (registry.ts) or WAIT this many times without a
 * success in between.
 */
const MAX_REFUSALS = 5;

/** The longest delay between two runs of the JOIN script while new locks are blocked, in ms. */
const MAX_DELAY = 250;

/**
 * One run of `#join`: the server that has this process's locks, or '', and the failed attempts since the server last
 * granted locks.
 */
type Round = { server: string; attempts: number; refusals: number };

interface MembershipSettings {
  /** How long new locks wait for a process that does not reconnect, in ms. */
  readonly grace: number;
  /** Whether this process holds no lock. */
  readonly holdsNothing: () => boolean;
  /** Restores all locks of this process on the server. */
  readonly restoreLocks: () => Promise<unknown>;
  /** Called after each heartbeat while the server grants new locks. */
  readonly onHeartbeat: () => void;
  /** Called when the set of operations that may be sent changes. */
  readonly onChange: () => void;
}

/**
 * Prevents a server that has lost its latest writes, in a failover or restart, from granting a lock that
 * another process still holds. New locks wait until all processes (the members) have restored their locks, or
 * `grace` has passed.
 *
 * On each new connection, a process restores its locks and joins the registry (the list of members in Redis) before it
 * sends anything else. Acquiring a lock therefore needs no extra commands. For the rules, see
 * docs/internals/redis.md#failovers.
 */
export class Membership implements FailoverGate {
  readonly isDelaying = false;
  /**
   * Limits the Redis operations. `unjoined` allows only restoring locks, `joined` everything except granting locks, and
   * `open` everything. `contested` is like `joined`, but also blocks renewals: a missing member may still trust the old
   * primary, where leases expire.
   */
  #stage: 'unjoined' | 'contested' | 'joined' | 'open' = 'unjoined';
  /**
   * The server that this process has last joined, and the local time until which another member may trust
   * its predecessor.
   */
  #joined = { server: '', contestedUntil: 0 };
  readonly #member = randomUUID();
  /**
   * When two heartbeats ran, on the server's clock. The heartbeat at `known` is old enough to survive a typical
   * failover. `last` replaces `known` once it is older than `DATA_LOSS_WINDOW`. If a new server has no record
   * of the heartbeat at `known`, it has lost more than the latest writes, so other members may be missing from
   * its registry too.
   */
  #heartbeatTimes: readonly [known: number, last: number] | undefined;
  readonly #confirmations: Confirmations;
  /** Until when the server is provably the primary, on the local clock. */
  #primaryUntil = 0;
  /**
   * A newly joined server may be the old primary.
   * Until this local time, replicas must confirm it even without `min-replicas-to-write`.
   */
  #newUntil = 0;
  /** Replaced for each connection, so that the `#join` loop of an earlier connection stops. */
  #round: Round | undefined;
  #hasWarned = false;
  #isChecked = false;
  readonly #check = Promise.withResolvers<string | undefined>();
  #stopWaitingForExit: (() => void) | undefined;
  /** The error of the last attempt to join the registry or send a heartbeat, if that attempt failed. */
  error: unknown;
  /** Resolves when the process has joined the registry for the first time, or with a warning if it cannot. */
  readonly checked = this.#check.promise;

  constructor(
    private readonly client: OwnRedisClient,
    private readonly settings: MembershipSettings,
  ) {
    this.#confirmations = new Confirmations(client);
    client.on('ready', () => void this.#join());
    client.on('close', () => {
      this.#round = undefined;
      this.#stage = 'unjoined';
    });

    const status = statusOf(client);
    if (status === 'ready') void this.#join();
    else if (status === 'wait') client.connect().catch(() => undefined);
  }

  /** Whether the server is provably still the primary. */
  get isPrimary(): boolean {
    return systemClock.now() < this.#primaryUntil;
  }

  /**
   * Why the server grants no new locks although it is reachable.
   * `undefined` if it grants them, or if this process has not joined.
   */
  get blockReason(): string | undefined {
    if (this.#stage === 'unjoined' || this.#stage === 'open') return undefined;
    return this.isPrimary
      ? 'gives no new locks since a failover, until all processes have restored their locks'
      : 'gives no locks while most of its replicas are silent, since one of them may have replaced it';
  }

  /** Checks whether an operation may be sent at the local time `now`. */
  admits(effect: Effect, now: number): boolean {
    if (effect === 'restores') return true;
    // This process left the registry in order to exit, but is still running.
    if (!this.#stopWaitingForExit) void this.#join();
    if (this.#stage === 'unjoined') return false;

    if (effect === 'reads' || effect === 'removes') return true;
    if (this.#stage === 'contested' && effect === 'renews') return false;
    const isAllowedInStage = this.#stage === 'open' || effect !== 'grants';
    return now < this.#primaryUntil && isAllowedInStage;
  }

  /**
   * Warns once if a lock's TTL is longer than `grace`, which is how long a new primary waits for the holder to
   * restore the lock.
   */
  checkTtl({ key, ttl }: Claim): void {
    if (ttl <= this.settings.grace || this.#hasWarned) return;
    this.#hasWarned = true;
    emitWarning(
      'GRACE',
      `The lock ${JSON.stringify(key)} has a "ttl" of ${ttl} ms, but "grace" is ${this.settings.grace} ms: ` +
        'after a failover, another process may get the lock of a process that was paused for longer. ' +
        'Lower the "ttl" if the lock can then still outlast a failover. Otherwise, raise "grace" ' +
        'to the longest "ttl". After a data loss, all new locks wait for that long. ' +
        `For a "minHold", see ${manualPage('backends/redis.md#the-cost-of-grace')} before you change anything.`,
    );
  }

  /** Warns that `grace` has no effect: the registry is on one shard, so it cannot detect data loss on another shard. */
  onSeveralShards(): void {
    emitWarning('GRACE', '"grace" has no effect with several shards behind one address.');
  }

  /** Rejoins the registry, because a proxy may route the next command to another server. */
  onUnknownError(): void {
    if (this.#stage !== 'unjoined') void this.#join();
  }

  /**
   * Leaves the registry on close or exit, so that other processes need not wait for this process after a failover.
   * If a lock is still held, the membership lasts until the replicas should have received that lock.
   */
  async leave(): Promise<void> {
    this.#round = undefined;
    this.#stopWaitingForExit?.();
    this.#stopWaitingForExit = undefined;
    if (this.#stage === 'unjoined') return;

    this.#stage = 'unjoined';
    const countsFor = this.settings.holdsNothing() ? 0 : DATA_LOSS_WINDOW;
    await this.client.eval(LEAVE, 1, KEYS[1]!, this.#member, String(countsFor)).catch(() => undefined);
  }

  /** Restores the locks, joins the registry, and then sends heartbeats until the connection is lost. */
  async #join(): Promise<void> {
    const round: Round = { server: '', attempts: 0, refusals: 0 };
    this.#round = round;
    this.#stopWaitingForExit ??= atExit(() => void this.leave());
    this.#stage = 'unjoined';
    this.#primaryUntil = 0;
    this.#confirmations.reset();

    while (round === this.#round) {
      round.attempts++;
      const backoff = Math.min(10 * round.attempts, MAX_DELAY);
      const wait = await this.#heartbeat(round).catch((error: unknown) => this.#onError(round, error));
      if (round !== this.#round) return;

      const isOpen = round.attempts === 0; // `#advance` resets the count when it opens
      const retryDelay = Math.min(backoff, wait || backoff);
      const delay = isOpen ? HEARTBEAT_INTERVAL : retryDelay;
      await sleepUnref(systemClock, delay + randomInt(20));
    }
  }

  /**
   * Sends a heartbeat, and updates how long the server is trusted to be the primary.
   * Resolves with the result of `#advance`.
   */
  async #heartbeat(round: Round): Promise<number | void> {
    if (round.server === '') await this.settings.restoreLocks();
    if (round !== this.#round) return;

    const sentAt = systemClock.now();
    const reply = await this.#runJoinScript(round.server);
    if (round !== this.#round) return;
    if (reply.length === 0) {
      this.#giveUp('INFO does not name the server');
      return;
    }

    const [server, wait, time, isNew, needsReplicas, written, applied] = reply;
    const hasServerChanged = round.server !== '' && round.server !== server;
    if (hasServerChanged) {
      void this.#join(); // a failover behind a proxy: start again
      return;
    }
    this.#onJoined(round, server, sentAt, isNew === 1);

    // How long the server is trusted to stay primary, in ms.
    const lasts = needsReplicas ? CONFIRMATION_TTL : MEMBER_TIMEOUT;
    this.#primaryUntil = Math.min(this.#primaryUntil, sentAt + lasts);
    const wasPrimary = this.isPrimary;

    const heartbeat = { sentAt, time };
    const needsNoConfirmation = !needsReplicas && (applied.length === 0 || sentAt >= this.#newUntil);
    let confirmed = this.#confirmations.onHeartbeat(heartbeat, written, applied);
    if (needsNoConfirmation) {
      confirmed = heartbeat;
    } else if (!wasPrimary) {
      const isFollowed = await this.#askReplicas(applied, needsReplicas === 1);
      if (isFollowed) confirmed = heartbeat;
    }
    if (round !== this.#round) return;

    if (confirmed) this.#confirm(confirmed, lasts, needsReplicas === 1);
    const isContested = needsReplicas === 1 && sentAt < this.#joined.contestedUntil;
    return this.#advance(round, wait, isContested, wasPrimary);
  }

  /**
   * Checks with WAIT whether the replicas follow the server. Without `min-replicas-to-write`, only a process that has
   * just joined needs that check, so a refused WAIT does not disable the rest of `grace`.
   */
  async #askReplicas(applied: readonly string[], needsReplicas: boolean): Promise<boolean> {
    try {
      return await this.#confirmations.ask(applied);
    } catch (error) {
      if (needsReplicas || !isRefusal(error)) throw error;
      this.#report(
        `"grace" cannot check whether a failover has replaced the primary: ${messageOf(error)}. Let the user run WAIT.`,
      );
      return true;
    }
  }

  #onJoined(round: Round, server: string, sentAt: number, isNew: boolean): void {
    round.server = server;
    if (server !== this.#joined.server) {
      this.#joined = { server, contestedUntil: systemClock.now() + OLD_PRIMARY_OVERLAP + CONFIRMATION_TTL };
    }
    if (isNew) {
      this.#newUntil = sentAt + OLD_PRIMARY_OVERLAP;
      this.#primaryUntil = 0;
    }
  }

  /**
   * Enters the stage that a heartbeat allows.
   * Returns the server's remaining `wait` for missing members, in ms, if there is one.
   */
  #advance(round: Round, wait: number, isContested: boolean, wasPrimary: boolean): number | void {
    this.error = undefined;
    round.refusals = 0;
    this.#report();

    const isOpen = wait <= 0 && this.isPrimary;
    const isReconfirmed = !wasPrimary && this.isPrimary;
    if (!isOpen) {
      this.#enter(wait > 0 && isContested ? 'contested' : 'joined', isReconfirmed);
      return Math.max(0, wait);
    }

    this.#enter('open', isReconfirmed);
    round.attempts = 0;
    this.settings.onHeartbeat();
  }

  /**
   * Handles a failed heartbeat. An unknown error may come from a proxy during an outage, so it never ends
   * the protection.
   */
  #onError(round: Round, error: unknown): void {
    if (round !== this.#round) return;
    this.error = error;
    if (isTemporary(error) || error instanceof LockUnavailableError) return;

    // A proxy may route the next command to another server.
    this.#stage = 'unjoined';
    round.server = '';
    if (!isRefusal(error)) return;

    round.refusals++;
    if (round.refusals >= MAX_REFUSALS) this.#giveUp(messageOf(error));
  }

  /**
   * Trusts the server for `lasts` ms from a heartbeat, which counts as durable once it is replicated, or older than
   * `DATA_LOSS_WINDOW`.
   */
  #confirm({ sentAt, time }: Heartbeat, lasts: number, isReplicated: boolean): void {
    this.#primaryUntil = Math.max(this.#primaryUntil, sentAt + lasts);

    this.#heartbeatTimes ??= [time, time];
    const [, last] = this.#heartbeatTimes;
    if (isReplicated) this.#heartbeatTimes = [time, time];
    else if (time >= last + DATA_LOSS_WINDOW) this.#heartbeatTimes = [last, time];
  }

  #runJoinScript(server: string): Promise<JoinReply> {
    const { grace } = this.settings;
    const counts = MEMBER_TIMEOUT + grace;
    const countedUntil = this.#heartbeatTimes ? this.#heartbeatTimes[0] + counts : 0;
    const args = [this.#member, server, grace + OLD_PRIMARY_OVERLAP, CONFIRMATION_TTL, counts, countedUntil];
    return this.client.eval(JOIN, KEYS.length, ...KEYS, ...args.map(String)) as Promise<JoinReply>;
  }

  /** Disables the `grace` protection until the next connection, and warns about it. */
  #giveUp(reason: string): void {
    this.#report(
      `"grace" has no effect, so a failover can give a held lock to another process: ${reason}. ` +
        `Let the user run INFO and WAIT, and access the keys "${KEYS[0]!.replace('server', '*')}", ` +
        'preceded by your "keyPrefix" if you set one.',
    );

    this.#round = undefined;
    this.#primaryUntil = Infinity;
    this.#enter('open');
  }

  /**
   * Resolves `checked`, which the boot check awaits, with the optional warning.
   * If `checked` is already resolved, emits the warning.
   */
  #report(warning?: string): void {
    if (warning !== undefined && this.#isChecked) emitWarning('GRACE', warning);
    this.#isChecked = true;
    this.#check.resolve(warning);
  }

  #enter(stage: 'contested' | 'joined' | 'open', isReconfirmed = false): void {
    if (stage === this.#stage && !isReconfirmed) return;
    this.#stage = stage;
    this.settings.onChange();
  }
}
