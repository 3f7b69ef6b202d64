import type { Hold } from '../../lib/core/holding/hold';
import type { Jobs } from '../../lib/core/jobs/jobs';
import type { LockService } from '../../lib/core/lock-service';
import type { RetainedLocks } from '../../lib/core/sections/retained-locks';
import type { CallRunner, coreOf, runnerOf } from '../../lib/core/service-core';
import { Process } from './process';
import type { CallSpec, Fault, Program, Step } from './program';
import { MemoryStore, STORES } from './stores';
import type { RedisStore } from './stores/redis';
import { SqlStore } from './stores/sql';
import type { Store } from './stores/store';
import type { World } from './world';

/** The time at which the program starts, in ms. The processes have connected by then. */
export const START = 10_000;
const MAX_PROCESSES = 7;
/** Matches the error of a programming mistake, which no fault explains. */
export const PROGRAMMING_ERROR = /\b(Type|Reference)Error\b|is not a function|is not defined|Cannot (read|set) propert/;

/** An instance of the application. */
export class Instance extends Process {
  locks!: LockService;
  closingSince = Infinity;
  diedAt = Infinity;
  isClosed = false;

  /** The entry point of the decorators. */
  get runner(): CallRunner {
    return this.copy.get<typeof runnerOf>('core/service-core', 'runnerOf')(this.locks);
  }

  get jobs(): Jobs {
    return this.copy.get<typeof coreOf>('core/service-core', 'coreOf')(this.locks)!.jobs;
  }

  /** Starts `handle` as a request handler. Returns the locks that the request keeps, and the result of `handle`. */
  handleRequest<T>(handle: () => Promise<T>): [RetainedLocks, Promise<T>] {
    const retained = new (this.copy.get('core/sections/retained-locks', 'RetainedLocks'))();
    return [retained, this.copy.get('core/sections/sections', 'runWithRetained')(retained, handle)];
  }
}

/** The instances and the store of one run, and the faults that affect them. */
export class System {
  readonly store: Store;
  /** All instances, including those that were killed or closed. */
  readonly instances: Instance[] = [];
  /** The current instance for each process index of the program. */
  readonly current: Instance[];
  /** Whether the only faults are graceful shutdowns. */
  readonly isCalm: boolean;
  /** Whether the only faults are graceful shutdowns and kills. */
  readonly hasOnlyExits: boolean;
  /** Whether the only faults are outages that are too brief to fail a call or a release. */
  readonly isBrief: boolean;
  readonly losesData: boolean;
  readonly shutdownTimeout: number;
  /** The tolerance of timing checks, in ms: enough for several round trips and one polling interval. */
  readonly slack: number;
  /** The longest time for which a call may keep its lock after its work, in ms. */
  readonly longestMinHold: number;
  /** The longest ttl, `minHold` or ticket ttl, in ms. */
  readonly longest: number;
  /** Called when an instance has closed. */
  onClosed = (_: Instance): void => undefined;
  /** Called when an instance sends a request to record the work that `began` at this Unix time. */
  onRemember = (_began: number, _confirmed: Promise<void>): void => undefined;
  /** The faults that have begun, with their times. */
  readonly injected: { readonly since: number; readonly until: number }[] = [];
  /** The time of each claim's first `acquire`, keyed by the prefix of the holder ID, which stays the same when a ticket is resumed. */
  readonly #claimedAt = new Map<string, number>();
  /** Claims made up to this time may overlap with another holder, because of a fault listed in docs/safety.md. */
  #unsafeUntil = -Infinity;
  /** The keys that a force-release can affect: the keys of `free`, and the keys that are locked together with them. */
  readonly #freeableKeys: ReadonlySet<string>;
  /** The time at which the last call of `free` has ended. */
  freedAt = -Infinity;
  /** The number of calls of `free` in progress. */
  freeing = 0;
  /** The end of the last fault that has been scheduled. */
  faultsUntil = START;
  readonly #pendingFaults: Set<Fault>;
  readonly #tasks = new Set<{ owner?: Instance }>();

  constructor(
    readonly world: World,
    readonly program: Program,
  ) {
    const { calls, faults, settings, latency, processes } = program;
    const ttls = calls.map(({ op, options, keeps = 0 }) => Math.max(options.ttl ?? 0, op === 'ticket' ? keeps : 0));
    const minHolds = calls.map(({ op, options }) => (op === 'tick' ? this.keptAfterTick : (options.minHold ?? 0)));
    this.longestMinHold = Math.max(0, ...minHolds);
    this.longest = Math.max(settings.ttl, ...ttls, this.longestMinHold);
    this.store = STORES[program.store](world, this.longest);
    if (this.store instanceof SqlStore) {
      this.store.forcesBatches = program.forcesBatches ?? false;
      this.store.hasTrigger = program.hasTrigger ?? false;
    }
    this.isCalm = faults.every(({ kind }) => kind === 'close');
    this.hasOnlyExits = faults.every(({ kind }) => kind === 'close' || kind === 'kill');
    this.shutdownTimeout = settings.shutdownTimeout ?? 10_000;
    this.isBrief = faults.every(
      ({ kind, ms }) => kind === 'drop' || (/refuse|restart/.test(kind) && ms * faults.length < 700),
    );
    this.losesData = this.has('failover', 'split', 'wipe');
    this.slack = 40 * (program.distance ?? latency) + 250;
    this.#freeableKeys = freeableKeysOf(calls);
    this.#pendingFaults = new Set(faults);
    for (const fault of faults) if (!fault.after) this.#schedule(fault, START);
    this.current = Array.from({ length: processes }, (_, i) => this.#start(i === processes - 1 && program.isMixed));
  }

  /** The longest time for which a short run of the job keeps its lock, in ms. */
  get keptAfterTick(): number {
    return Math.min(Math.max(2_500, (this.program.job?.period ?? 0) / 2), 5_000);
  }

  has(...kinds: Fault['kind'][]): boolean {
    return this.program.faults.some(({ kind }) => kinds.includes(kind));
  }

  uses(...ops: CallSpec['op'][]): boolean {
    return this.program.calls.some(({ op }) => ops.includes(op));
  }

  /** The total duration of these faults, in ms. */
  durationOf(...kinds: Fault['kind'][]): number {
    return this.program.faults.reduce((sum, { kind, ms }) => sum + (kinds.includes(kind) ? ms : 0), 0);
  }

  /** Returns whether no fault has been active since this time, and the effects of earlier faults had ended by then. */
  isSteadySince(time: number): boolean {
    const recovery = 2 * this.longest + 2 * this.store.commandTimeout + 20_000;
    return this.injected.every(({ until }) => until + recovery < time);
  }

  isUnprotected({ key, lease }: Hold): boolean {
    const claimedAt = this.claimedAt(lease.claim.holder);
    const mayBeFreed = this.#freeableKeys.has(key) && (this.freeing > 0 || claimedAt <= this.freedAt);
    return mayBeFreed || claimedAt <= this.#unsafeUntil;
  }

  claimedAt(holder: string): number {
    return this.#claimedAt.get(holder.slice(0, 24))!;
  }

  /** Schedules the faults that follow this step of a call. */
  onStep({ id }: CallSpec, step: Step, owner: Instance): void {
    const by = this.current.indexOf(owner);
    for (const fault of this.#pendingFaults)
      if (fault.after === `${id} ${step}` && by >= 0 && this.#pendingFaults.delete(fault))
        this.#schedule({ ...fault, by }, this.world.now);
  }

  allowTwoHolders(ms = 0): void {
    this.#unsafeUntil = Math.max(this.#unsafeUntil, this.world.now + ms);
  }

  /** Whether all tasks of live instances have ended. */
  readonly isIdle = (): boolean => ![...this.#tasks].some(({ owner }) => !owner?.isDead);

  /** Schedules `run` for the given time. `choose` is called at that time, and returns the instance in which `run` executes. */
  schedule(time: number, choose: () => Instance, run: (owner: Instance) => Promise<unknown>): void {
    const task: { owner?: Instance } = {};
    this.#tasks.add(task);
    const start = () => (this.#tasks.delete(task), this.track(task.owner!, run(task.owner!)));
    this.world.at(time, undefined, () => (task.owner = choose()).after(0, start));
  }

  /** Keeps the simulation running until `work` has settled, and reports a rejection as a violation. */
  async track(owner: Instance, work: Promise<unknown>): Promise<void> {
    const task = { owner };
    this.#tasks.add(task);
    await work.catch((error: Error) => this.world.fail('exception', String(error.stack)));
    this.#tasks.delete(task);
  }

  close(instance: Instance): void {
    const close = async (): Promise<void> => {
      instance.closingSince = Math.min(instance.closingSince, this.world.now);
      await instance.locks.close();
      instance.isClosed = true;
      this.world.log?.(`${instance.name} has closed`);
      this.onClosed(instance);
    };
    this.schedule(this.world.now, () => instance, close);
  }

  #schedule(fault: Fault, from: number): void {
    this.faultsUntil = Math.max(this.faultsUntil, from + fault.at + fault.ms);
    this.world.at(from + fault.at, undefined, () => this.#inject(fault));
  }

  #inject({ kind, by, ms }: Fault): void {
    const { world, store, instances } = this;
    const instance = this.current[by]!;
    const hasGrace = (store as RedisStore).settings?.grace !== undefined;
    this.injected.push({ since: world.now, until: world.now + (/kill|close|drop/.test(kind) ? 0 : ms) });
    world.log?.(`FAULT ${kind} ${instance.name} ${ms} ms`);
    switch (kind) {
      case 'kill':
      case 'close':
        // Skip the fault if no replacement process can be started: at the process limit, or with `grace` and a wipe. A new process cannot
        // tell a wiped server from a new installation: see docs/internals/redis.md#failovers.
        if (instances.length === MAX_PROCESSES || (hasGrace && this.has('wipe'))) return;
        if (kind === 'close') this.close(instance);
        else Object.assign(instance, { isDead: true, diedAt: world.now }).disconnect();
        this.current[by] = this.#start();
        return;
      case 'pause':
        for (const each of store instanceof MemoryStore ? [store.host, ...instances] : [instance])
          each.pausedUntil = Math.max(each.pausedUntil, world.now + ms);
        return;
      case 'suspend': // pauses a machine whose wall clock jumps forward on waking
      case 'freeze': // pauses a virtual machine that resumes with its old time
        if (kind === 'freeze') this.allowTwoHolders(ms);
        return instance.suspend(ms, kind === 'suspend');
      case 'clock-forward':
      case 'clock-back':
        if (kind === 'clock-forward') this.allowTwoHolders();
        store.clockOffset += kind === 'clock-back' ? -ms : ms;
        return;
      case 'split': {
        const isolated = instances.filter((each) => each === instance || each.random.chance(30));
        const others = instances.filter((each) => !isolated.includes(each));
        (store as RedisStore).split(isolated, ms);
        return others.forEach((each) => each.disconnect());
      }
      case 'restart':
      case 'failover':
      case 'wipe':
        store.downUntil = Math.max(store.downUntil, world.now + Math.min(ms, 2_500));
        if (kind !== 'restart') store.lose(kind === 'wipe' ? Infinity : Math.min(ms, 1_200));
        if (kind !== 'restart' && !hasGrace) this.allowTwoHolders();
        return instances.forEach((each) => each.disconnect());
      default:
        if (kind !== 'drop') instance.until[kind] = Math.max(instance.until[kind], world.now + ms);
        if (kind === 'drop' || kind === 'refuse') instance.disconnect();
    }
  }

  #start(isOld = false): Instance {
    const { world, store, program } = this;
    const { seed, settings } = program;
    const latency = (this.instances.length === 0 && program.distance) || program.latency;
    const hasOwnClock = !(store instanceof MemoryStore);
    const instance = new Instance(world, this.instances.length, { seed, latency, isOld, hasOwnClock });
    if (!hasOwnClock) instance.pausedUntil = store.host.pausedUntil;
    const backend = store.connect(instance);
    const acquire = backend.acquire.bind(backend);
    backend.acquire = (claim) => {
      if (!this.#claimedAt.has(claim.holder.slice(0, 24))) this.#claimedAt.set(claim.holder.slice(0, 24), world.now);
      return acquire(claim);
    };
    const remember = backend.remember!.bind(backend);
    backend.remember = (key, work, holding) => {
      const confirmed = remember(key, work, holding);
      if (key === 'job') this.onRemember(work.began, confirmed);
      return confirmed;
    };
    const warn = (text: string): void => {
      world.log?.(`${instance.name} warns: ${text.split('\n')[0]}`);
      // Leader elections and releases only log their errors.
      if (PROGRAMMING_ERROR.test(text)) world.fail('logged exception', text);
    };
    const Service = instance.copy.get<typeof LockService>('core/lock-service', 'LockService');
    instance.locks = new Service({ ...settings, prefix: '', backend, warn });
    instance.after(0, () => instance.locks.open());
    this.instances.push(instance);
    return instance;
  }
}

function freeableKeysOf(calls: readonly CallSpec[]): Set<string> {
  const freed = calls.filter(({ op }) => op === 'free').flatMap(({ keys }) => keys);
  const all = calls.flatMap((call) => [call, ...(call.inner ?? [])]);
  const affected = all.filter(({ keys }) => keys.some((key) => freed.includes(key)));
  return new Set(affected.flatMap(({ keys }) => keys));
}
