import { randomInt, randomUUID } from 'node:crypto';
import type { Claim } from '../../../core/backend';
import { sleepUnref, systemClock } from '../../../core/runtime/clock';
import { LockUnavailableError } from '../../../core/errors';
import { emitWarning } from '../../../core/input/checks';
import { atExit } from '../../../core/shutdown/process-exit';
import { messageOf } from '../../kit/unavailable';
import { type OwnRedisClient, statusOf } from '../connection/client';
import { isPermanent, isTemporary } from '../connection/failures';
import { JOIN, type JoinReply, KEYS, LEAVE } from './registry';
import { Confirmations } from './replicas';

/** How often a process says that it is there, and how long it may be silent until the others forget it, in ms. */
const HEARTBEAT = 2_000;
const SILENCE = 15_000;

/** A usual failover loses only writes that are younger, in ms. */
const LATEST = 5_000;

/** For how long a primary is used after a heartbeat that its replicas know, in ms. One that is cut off from them may have been replaced. */
const CONFIRMED = 6_000;

/** How long a primary that was replaced may still answer, or have a replica, in ms. */
const OLD_PRIMARY = 2_000;

/** Claims, and what hands a lock to a waiter. For these, the server must know all locks. */
const NEEDS_ALL_LOCKS = new Set(['acquire', 'acquireShared', 'resume', 'free']);

/** What does no harm on a primary that was replaced. */
const HARMLESS = new Set(['release', 'outdate', 'inspect', 'recall', 'forget']);

/** After so many errors that no other command would get, a process does without joining. */
const MAX_TRIES = 5;

/** The longest delay before a server that is closed for new locks is asked again, in ms. */
const MAX_DELAY = 250;

interface MembershipSettings {
  /** How long new locks wait for a process that does not come back, in ms. */
  readonly grace: number;
  /** Whether this process holds no lock. */
  readonly holdsNothing: () => boolean;
  /** Records all locks of this process again. */
  readonly recordLocks: () => Promise<unknown>;
  /** Called with each heartbeat while the server knows all locks. */
  readonly onHeartbeat: () => void;
  /** Called when more may be sent than before, or less. */
  readonly onChange: () => void;
}

/**
 * Makes sure that a server which has lost its latest writes, by a failover or a restart, gives nobody a lock that another process
 * holds. Before new locks, it waits until all processes have recorded theirs again, or `grace` has passed.
 *
 * Each process records its locks and joins on each new connection, before it sends anything else. So locks cost no other commands than
 * without this. The rules, and what they rest on: docs/decisions/0019-failovers-of-redis.md.
 */
export class Membership {
  /** `away`: nothing may be sent. `joined`: all but new locks. */
  #stage: 'away' | 'joined' | 'open' = 'away';
  readonly #member = randomUUID();
  /** The server's time of a heartbeat that a usual failover does not lose, and of the last one. */
  #heard: readonly [known: number, last: number] | undefined;
  readonly #confirmations: Confirmations;
  /** Until when the server surely is the primary, on the local clock. */
  #primaryUntil = 0;
  /** Until when replicas must know this member before it takes a lock, if the server itself does not need them. */
  #newUntil = 0;
  /** Changes with each connection, so that what was begun on an earlier one ends. */
  #round = 0;
  #hasWarned = false;
  #isChecked = false;
  #onChecked!: (warning?: string) => void;
  #stopWaitingForExit: (() => void) | undefined;
  /** Why it could not join the last time. */
  error: unknown;
  /** Resolves when the process has joined for the first time, or with a warning if it cannot. */
  readonly checked = new Promise<string | undefined>((resolve) => (this.#onChecked = resolve));

  constructor(
    private readonly client: OwnRedisClient,
    private readonly settings: MembershipSettings,
  ) {
    this.#confirmations = new Confirmations(client);
    client.on('ready', () => void this.#join());
    client.on('close', () => {
      this.#round++;
      this.#stage = 'away';
    });
    const status = statusOf(client);
    if (status === 'ready') void this.#join();
    else if (status === 'wait') client.connect().catch(() => undefined);
  }

  /** Whether the server surely is the primary. */
  get isPrimary(): boolean {
    return systemClock.now() < this.#primaryUntil;
  }

  /** Why the server gives no new locks, although it answers. */
  get obstacle(): string | undefined {
    if (this.#stage !== 'joined') return undefined;
    return this.isPrimary
      ? 'gives no new locks since a failover, until all processes have recorded theirs'
      : 'gives no locks while most of its replicas are silent, since one of them may have replaced it';
  }

  /** Whether the operation may be sent at that time. */
  admits(operation: string, now: number): boolean {
    if (operation === 'reclaim') return true;
    if (!this.#stopWaitingForExit) void this.#join(); // the process has not ended after all
    if (this.#stage === 'away') return false;
    if (HARMLESS.has(operation)) return true;
    return now < this.#primaryUntil && (this.#stage === 'open' || !NEEDS_ALL_LOCKS.has(operation));
  }

  /** Warns once if a lock lasts longer than the server waits for its holder. */
  checkTtl({ key, ttl }: Claim): void {
    if (ttl <= this.settings.grace || this.#hasWarned) return;
    this.#hasWarned = true;
    emitWarning(
      'GRACE',
      `The lock ${JSON.stringify(key)} has a "ttl" of ${ttl} ms, but "grace" is ${this.settings.grace} ms: after a failover, another ` +
        'process may get the lock of one that was paused for longer. Set "grace" to the longest "ttl".',
    );
  }

  /** Warns that the registry is on one shard, and so cannot detect the data loss of another. */
  warnOfShards(): void {
    emitWarning('GRACE', '"grace" has no effect with a Cluster, or with several shards behind one address.');
  }

  /** To be called after an answer that is not from Redis: a proxy may lead to another server next. */
  rejoin(): void {
    if (this.#stage !== 'away') void this.#join();
  }

  /** To be called when the process ends: the others need not wait for it any more. If it leaves a lock behind, replicas know that soon. */
  async leave(): Promise<void> {
    this.#round++;
    this.#stopWaitingForExit?.();
    this.#stopWaitingForExit = undefined;
    if (this.#stage === 'away') return;
    this.#stage = 'away';
    const countsFor = this.settings.holdsNothing() ? 0 : LATEST;
    await this.client.eval(LEAVE, 1, KEYS[1]!, this.#member, String(countsFor)).catch(() => undefined);
  }

  /** Records the locks, joins, and then says regularly that the process is there, until the connection is lost. */
  async #join(): Promise<void> {
    const round = ++this.#round;
    const isOver = (): boolean => round !== this.#round;
    this.#stopWaitingForExit ??= atExit(() => void this.leave());
    this.#stage = 'away';
    this.#primaryUntil = 0;
    this.#confirmations.reset();
    let server = '';
    for (let tries = 1; ; tries++) {
      let delay = Math.min(10 * tries, MAX_DELAY);
      try {
        if (server === '') await this.settings.recordLocks();
        if (isOver()) return;
        const sentAt = systemClock.now();
        const [current, wait = 0, time = 0, isNew, needsReplicas, written = '', applied = []] = await this.#ask(server);
        if (isOver()) return;
        if (current === undefined) return this.#giveUp('INFO does not name the server');
        if (server !== '' && server !== current) return void this.#join(); // there was a failover behind a proxy
        server = current;
        if (isNew) [this.#newUntil, this.#primaryUntil] = [sentAt + OLD_PRIMARY, 0];
        const lasts = needsReplicas ? CONFIRMED : SILENCE; // after that, the others may forget this member
        this.#primaryUntil = Math.min(this.#primaryUntil, sentAt + lasts);
        const wasPrimary = this.isPrimary;
        const heartbeat = { sentAt, time };
        const isAlone = !needsReplicas && (applied.length === 0 || sentAt >= this.#newUntil);
        let confirmed = this.#confirmations.onHeartbeat(heartbeat, written, applied);
        if (isAlone || (!wasPrimary && (await this.#confirmations.ask(applied)))) confirmed = heartbeat;
        if (isOver()) return;
        if (confirmed) {
          this.#primaryUntil = Math.max(this.#primaryUntil, confirmed.sentAt + lasts);
          this.#remember(confirmed.time, needsReplicas === 1);
        }
        this.error = undefined;
        this.#check();
        const isOpen = wait <= 0 && this.isPrimary;
        this.#enter(isOpen ? 'open' : 'joined', !wasPrimary && this.isPrimary);
        if (isOpen) {
          [tries, delay] = [0, HEARTBEAT];
          this.settings.onHeartbeat();
        } else if (wait > 0) delay = Math.min(delay, wait);
      } catch (error) {
        if (isOver()) return;
        this.error = error;
        if (!isTemporary(error) && !(error instanceof LockUnavailableError)) {
          [this.#stage, server] = ['away', '']; // a proxy may lead to another server next
          const isHopeless = tries >= MAX_TRIES && (isPermanent(error) || (await this.#doesRest()));
          if (isOver()) return;
          if (isHopeless) return this.#giveUp(messageOf(error));
        }
      }
      await sleepUnref(systemClock, delay + randomInt(20));
      if (isOver()) return;
    }
  }

  /** @param isReplicated - whether replicas have it. Otherwise, only an earlier one surely is not lost */
  #remember(time: number, isReplicated: boolean): void {
    const [, last] = (this.#heard ??= [time, time]);
    if (isReplicated) this.#heard = [time, time];
    else if (time >= last + LATEST) this.#heard = [last, time];
  }

  #ask(server: string): Promise<JoinReply> {
    const { grace } = this.settings;
    const counts = SILENCE + grace;
    const countedUntil = this.#heard ? this.#heard[0] + counts : 0;
    const args = [this.#member, server, grace + OLD_PRIMARY, CONFIRMED, counts, countedUntil].map((each) =>
      String(each),
    );
    return this.client.eval(JOIN, KEYS.length, ...KEYS, ...args) as Promise<JoinReply>;
  }

  /** Whether other scripts work, so that only joining fails. */
  #doesRest(): Promise<boolean> {
    const exists = this.client.eval(`return redis.call('EXISTS', KEYS[1])`, 1, KEYS[0]!);
    return exists.then(
      () => true,
      () => false,
    );
  }

  /** Locks then work as without `grace`, until the next connection. */
  #giveUp(reason: string): void {
    this.#check(
      `"grace" has no effect, so a failover can give a held lock to another process: ${reason}. Let the user run INFO and WAIT, and ` +
        `access the keys "${KEYS[0]!.replace('server', '*')}".`,
    );
    this.#primaryUntil = Infinity;
    this.#enter('open');
  }

  /** Reports the result to the boot; a later warning to the process. */
  #check(warning?: string): void {
    if (warning !== undefined && this.#isChecked) emitWarning('GRACE', warning);
    this.#isChecked = true;
    this.#onChecked(warning);
  }

  #enter(stage: 'joined' | 'open', isBack = false): void {
    if (stage === this.#stage && !isBack) return;
    this.#stage = stage;
    this.settings.onChange();
  }
}
