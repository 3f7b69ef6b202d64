// Generates a program from a seed. Each seed uses a random subset of the features and faults, so that rare combinations become frequent.
import { seeded } from './process';
import { STORE_NAMES, type StoreName } from './stores';

/** One call of the application. All times are in ms. */
export interface CallSpec {
  id?: number;
  op: 'run' | 'tryRun' | 'acquire' | 'tryAcquire' | 'once' | 'tick' | 'ticket' | 'resume' | 'lead' | 'request' | 'free';
  /** The start time. For `resume` and for the inner calls of a `request` operation, the delay after the previous step. */
  at: number;
  /** The index of the process that makes the call. */
  by: number;
  keys: string[];
  /** The duration of the critical section. */
  lasts: number;
  options: Partial<Record<'waitTimeout' | 'ttl' | 'minHold' | 'maxHold' | 'permits', number>> & Record<string, unknown>;
  /** Whether the critical section ends when its signal aborts. */
  heeds?: true;
  fails?: true;
  times?: number;
  /** The delay before the caller aborts. A negative value -n means a delay of n microtasks. */
  abortAfter?: number;
  /** The nested calls: re-entrant calls for `run`, calls by interceptors for `request`, and attempts to resume for `ticket`. */
  inner?: CallSpec[];
  awaitsInner?: true;
  /** For `tick`: whether the instance looks for a missed tick, as it does at boot, instead of firing one. */
  boots?: true;
  /**
   * A duration whose meaning depends on `op`:
   * - `ticket`: the ttl that is passed to `detach`
   * - `resume`: any positive value makes the call detach the lock again
   * - `lead`: the time until `stop` is called
   * - `request`: the timeout of the simulated request
   * - `once`: the call is a request handler, whose interceptors run for this long before the success is recorded
   */
  keeps?: number;
}

/** The faults under which nestlock still guarantees mutual exclusion. `failover` is not listed, because it is safe only with `grace`. */
const SAFE = [
  'pause',
  'suspend',
  'kill',
  'close',
  'drop',
  'cut',
  'mute',
  'slow',
  'refuse',
  'restart',
  'clock-back',
] as const;
const UNSAFE = ['failover', 'wipe', 'clock-forward', 'freeze'] as const;

/** A combination of features and of the faults that threaten them. Independent choices would rarely produce such a combination. */
interface Theme {
  features: string[];
  faults: Fault['kind'][];
  /** The steps that the faults follow. */
  after?: [CallSpec['op'], Step][];
  /** The durations of the faults. */
  ms?: number[];
}

/** Most seeds have one of these themes. */
const THEMES: readonly Theme[] = [
  { features: ['long', 'free'], faults: ['suspend', 'wipe', 'mute', 'refuse'], after: [['run', 'begins']] },
  { features: ['once', 'maxHold'], faults: ['pause', 'mute', 'slow'], after: [['once', 'calls']] },
  {
    features: ['ticket', 'keys'],
    faults: ['slow', 'cut', 'refuse'],
    after: [
      ['ticket', 'begins'],
      ['resume', 'calls'],
    ],
    ms: [2_500],
  },
  { features: ['minHold'], faults: ['kill'] },
  { features: ['nested', 'request', 'abort', 'once', 'free'], faults: ['close', 'close', 'cut'] },
  { features: ['loop', 'tryRun', 'abort'], faults: [] },
  { features: ['loop'], faults: ['drop', 'refuse', 'restart'], ms: [20, 100] },
  { features: ['minHold'], faults: ['close', 'mute'], after: [['run', 'ends']], ms: [1_200, 2_500] },
];

export type Step = 'calls' | 'begins' | 'ends';

/** A fault of the process `by`, or of the store. See system.ts. */
export interface Fault {
  kind: (typeof SAFE)[number] | (typeof UNSAFE)[number] | 'split';
  /** A call ID and a step, such as `3 begins`. If set, the fault hits the process of that call `at` ms after the call reaches the step. */
  after?: `${number} ${Step}`;
  at: number;
  by: number;
  ms: number;
}

export interface Program {
  seed: number;
  store: StoreName;
  processes: number;
  /** Whether the last of the processes runs the previous release. */
  isMixed?: true;
  /** Whether a SQL backend sends every request in a batch. */
  forcesBatches?: true;
  /** Whether MySQL's lock table has a trigger, so that an upsert never reports its grant. */
  hasTrigger?: true;
  latency: number;
  /** The one-way latency of the first process, if that process is further from the store than the others. */
  distance?: number;
  settings: { ttl: number; maxLocalHandoffs?: number; shutdownTimeout?: number };
  /** The schedule of the `tick` calls. Each call belongs to the last tick of a cron expression, unless `isInterval` is set. */
  job?: { period: number; isInterval: boolean; takeover: boolean; catchUp?: number | undefined };
  calls: CallSpec[];
  faults: Fault[];
}

export function generate(seed: number): Program {
  const random = seeded(seed);
  const pick = <const T>(...items: T[]): T => random.pick(items);
  const list = <T>(from: number, to: number, make: (_: unknown, i: number) => T): T[] =>
    Array.from({ length: random.between(from, to) }, make);
  const theme = THEMES[Math.floor(seed / STORE_NAMES.length) % (THEMES.length + 6)];
  const features = new Map<string, number>(theme?.features.map((feature) => [feature, pick(1, 2, 3)]));
  const maybe = (feature: string, percent = 35): boolean => {
    // The feature's weight for this seed: absent (0), normal (1) or dominant (3).
    if (!features.has(feature)) features.set(feature, theme ? pick(0, 0, 0, 0, 0, 1) : pick(0, 0, 0, 0, 0, 1, 1, 3));
    return random.chance(percent * features.get(feature)!);
  };
  const flag = <K extends string>(name: K, percent: number) =>
    (random.chance(percent) ? { [name]: true } : {}) as Partial<Record<K, true>>;
  const store = STORE_NAMES[seed % STORE_NAMES.length]!;
  const forcesBatches = (store === 'postgres' || store === 'mysql') && seed % 23 < 11;
  const hasTrigger = store === 'mysql' && seed % 29 < 9;
  const [processes, permits] = [random.between(2, 4), pick(2, 3)];
  const [ttl, span] = [pick(1_000, 3_000, 3_000, 10_000, 30_000), pick(20, 300, 3_000, 10_000)];
  const by = (): number => random.between(0, processes - 1);
  const hasGrace = store === 'redis-grace' || store === 'redis-sentinel';
  // With `grace`, the longest duration exceeds the time for which Redis waits for a missing process after losing data.
  const longest = hasGrace ? 2 * ttl + 15_900 : ttl * 1.5;
  const lasts = (): number => pick(0, 0, 1, 5, 30, 200, 200, ttl * 0.31, ttl * 1.2, maybe('long') ? longest : 0);
  const all: CallSpec[] = [];
  const base = (op: CallSpec['op'], at: number, keys: string[]): CallSpec => {
    const flags = { ...flag('heeds', 50), ...flag('fails', 15) };
    return (all[all.length] = { id: all.length, op, at, by: by(), keys, lasts: lasts(), options: {}, ...flags });
  };
  const sharing = () =>
    maybe('shared', 60) ? pick({ mode: 'shared' }, { permits }, { permits }, { permits: random.between(1, 3) }) : {};

  const call = (): CallSpec => {
    const ops = ['once', 'ticket', 'request', 'lead', 'tryRun', 'tryAcquire', 'acquire'] as const;
    const op = ops.find((each) => maybe(each, 22)) ?? 'run';
    const hasOtherKeys = op !== 'lead' && op !== 'once' && (maybe('keys') || (op === 'ticket' && random.chance(30)));
    const keys = hasOtherKeys ? pick<string[]>(['a', 'b'], ['b', 'c'], ['b']) : [op === 'lead' ? 'leader' : 'a'];
    const spec = base(op, random.between(0, span * 10) / 10, keys);
    if (maybe('free', theme ? 12 : 5)) return { ...spec, op: 'free', keys: ['a'] };
    const { options } = spec;
    if (maybe('ttl')) options.ttl = pick(ttl / 2, ttl * 2);
    if (maybe('label')) options['label'] = pick('x', 'y');
    if (op === 'lead') return { ...spec, keeps: pick(1, 200, 5_000, 20_000) };
    if (!op.startsWith('try')) options.waitTimeout = pick(0, 20, 500, 10_000, 10_000, 1e6, 1e6);
    if (op !== 'once' && op !== 'ticket') Object.assign(options, sharing());
    if (maybe('minHold')) options.minHold = pick(50, 500, Math.min(ttl * 2.5, 7_500));
    if (maybe('maxHold')) options.maxHold = Math.max(options.minHold ?? 0, pick(100, 1_000, 4_000));
    if (maybe('abort')) spec.abortAfter = pick(-random.between(1, 20), 0.1, 1, 3, random.between(1, 60), 700);
    if (maybe('loop') && op !== 'ticket') Object.assign(spec, { times: pick(3, 12), lasts: Math.min(spec.lasts, 200) });
    if (op === 'run' && maybe('unconfirmed')) options['confirmRelease'] = false;
    if (op === 'acquire' && random.chance(30)) options['onShutdown'] = 'release';
    if (op === 'once' && random.chance(40)) spec.keeps = pick(1, 100);
    if (op === 'ticket') {
      const resume = () => ({ ...base('resume', pick(0, 5, 300, ttl * 1.5), keys), ...pick({}, {}, { keeps: 1 }) });
      return { ...spec, keeps: pick(ttl / 4, ttl / 2, ttl * 4), inner: list(0, 3, resume) };
    }
    if (op !== 'request' && !(op === 'run' && maybe('nested', 50))) return spec;
    const inner = (): CallSpec => ({
      ...base('run', pick(0, 0, 5, 200), pick(keys, keys, ['c'], [...new Set([...keys, 'c'])])),
      options: { waitTimeout: pick(0, 500, 10_000), ...sharing(), ...(op === 'run' && { reentrant: true }) },
    });
    if (op === 'request' && random.chance(30)) spec.keeps = pick(3, 100, ttl);
    return { ...spec, inner: list(1, 2, inner), ...flag('awaitsInner', 70) };
  };
  const calls = list(2, theme?.after ? pick(2, 3, 8) : pick(5, 13, 30), call); // fewer calls concentrate the faults
  // Add bursts of simultaneous calls on different keys, which the backend can batch. Programs without batches get no
  // bursts, because the extra calls would draw faults away from the remaining calls.
  for (let burst = store === 'postgres' || forcesBatches ? pick(0, 0, 1, 3) : 0; burst > 0; burst--) {
    const together = { at: random.between(0, span), by: by(), lasts: lasts() };
    for (const key of 'abcde') {
      const spec = { ...base('run', 0, [key]), ...together, options: { waitTimeout: pick(0, 500, 1e6) } };
      calls.push(random.chance(15) ? { ...spec, abortAfter: pick(0.1, 1, 3) } : spec);
    }
  }
  const job = maybe('job', 50) && {
    period: pick(1_000, 5_000),
    isInterval: random.chance(40),
    takeover: random.chance(40),
  };
  for (let tick = 0; job && tick < 4; tick++)
    for (let i = 0; i < processes; i++) {
      const at = job.period * (tick + (job.isInterval ? (0.95 * i) % 1 : pick(0, 0, 0.01, 0.4)));
      const op = random.chance(90) ? 'tick' : 'tryRun'; // a few instances lock the job's key without `@OncePerTick`
      calls.push({ ...base(op, at, ['job']), by: i, lasts: pick(0, 5, 200, job.period * 1.2) });
    }

  let kinds: Fault['kind'][] = [...SAFE.filter(() => random.chance(30)), ...UNSAFE.filter(() => random.chance(10))];
  if (theme) kinds = theme.faults.length > 0 ? list(1, 2, () => random.pick(theme.faults)) : [];
  else if (hasGrace && random.chance(80))
    kinds.push(...Array(1 + (kinds.length >> 1)).fill(pick('failover', 'failover', 'wipe')));
  if (store === 'redis-sentinel')
    kinds = kinds.map((kind) => (kind === 'failover' || kind === 'wipe' ? pick('failover', 'split') : kind));
  if (store.startsWith('mongodb')) kinds = kinds.filter((kind) => kind !== 'failover'); // majority writes survive a failover
  if (store === 'memory') kinds = kinds.filter((kind) => kind === 'pause' || kind === 'close');
  if (!theme && random.chance(hasGrace ? 10 : 30)) kinds = pick([], ['close']);
  const [latency, shutdownTimeout] = [pick(0.2, 1, 1, 15), pick(500, 10_000)];
  let previous: Fault | undefined;
  const fault = (): Fault => {
    const durations = theme?.ms ?? [20, 300, 1_200, 2_500, ttl * 0.8, longest];
    const what = { kind: random.pick(kinds), by: by(), ms: random.pick(durations) };
    if (previous && random.chance(40)) return { ...previous, ...what, at: previous.at + latency * pick(0, 1, 3, 100) };
    if (random.chance(30)) return { ...what, at: random.between(0, span + ttl) };
    // Time most faults to hit while a store request is in flight. Prefer calls other than `run`, because those calls are rarer.
    const [op, step] = theme?.after ? random.pick(theme.after) : [undefined, pick('calls', 'begins', 'ends')];
    const targets = all.some((spec) => spec.op === op) ? all.filter((spec) => spec.op === op) : all;
    const [one, other] = [random.pick(targets), random.pick(targets)];
    const at = pick(0, 0, 0, ttl / 3) + (latency * random.between(0, pick(20, 60))) / 10;
    return { ...what, at, after: `${(one.op === 'run' ? other : one).id!} ${step}` };
  };
  const program = {
    ...{ seed, store, processes, latency, ...flag('isMixed', store === 'memory' ? 0 : 20) },
    ...(forcesBatches && { forcesBatches }),
    ...(hasTrigger && { hasTrigger }),
    settings: { ttl, maxLocalHandoffs: pick(0, 2, 32, 32), shutdownTimeout },
    ...{ ...(job && { job }), calls, faults: kinds.length === 0 ? [] : list(1, 6, () => (previous = fault())) },
  };
  if (seed % 19 === 0 && !job) return withDistantProcess(program);
  return job && !job.isInterval && seed % 5 < 3 ? withSlowJob(program, hasGrace) : program;
}

/** Moves the first process away from the store. After the faults, it uses a key that the second process changes in every round trip. */
function withDistantProcess(program: Program): Program {
  const random = seeded(program.seed + 2e8);
  const modes = [{}, { mode: 'shared' }, { mode: 'shared' }, { permits: 2 }, { permits: 50 }, { permits: 50 }];
  const [near, distance] = [random.pick(modes), random.pick([10, 20, 30])];
  const [at, calls] = [program.faults.length > 0 ? 150_000 : 0, [...program.calls]];
  const add = (count: number, spec: Pick<CallSpec, 'at' | 'by' | 'lasts' | 'times'>, mode: object): void => {
    for (let i = 0; i < count; i++)
      calls.push({ ...spec, id: 1_000 + calls.length, op: 'run', keys: ['d'], options: { waitTimeout: 1e6, ...mode } });
  };
  for (const offset of [0, 7, 15]) add(1, { at: at + offset, by: 1, lasts: 20, times: 110 }, near);
  const lasts = random.pick([5, program.settings.ttl * 1.2]);
  add(random.pick([1, 3, 30]), { at: at + 100, by: 0, lasts }, random.chance(70) ? near : random.pick(modes));
  return { ...program, latency: Math.min(program.latency, 1), distance, calls };
}

/** Replaces the cron job with one whose ticks are far enough apart for retries and `catchUp`, and adds faults at its ticks. */
function withSlowJob(program: Program, hasGrace: boolean): Program {
  const { seed, store, processes, latency } = program;
  const random = seeded(seed + 1e8);
  const pick = <const T>(...items: T[]): T => random.pick(items);
  const period = pick(200_000, 600_000);
  const calls = program.calls.filter(({ keys }) => keys[0] !== 'job');
  const faults = [...program.faults];
  const kinds: Fault['kind'][] = store === 'memory' ? ['close'] : ['cut', 'mute', 'refuse', 'restart', 'kill', 'close'];
  if (store !== 'memory' && !hasGrace) kinds.push('wipe');
  const add = (at: number, by: number, more = {}): unknown => {
    const lasts = random.chance(3) ? period * 1.2 : pick(0, 200, 8_000);
    const spec: CallSpec = { id: 1_000 + calls.length, op: 'tick', at, by, keys: ['job'], lasts, options: {} };
    return calls.push({ ...spec, ...(random.chance(15) && { fails: true }), ...more });
  };
  for (let tick = 0; tick < 4; tick++) {
    const at = tick * period;
    const isDeployed = tick === 0 || random.chance(60); // otherwise, no instance is running at the tick
    for (let by = 0; by < processes; by++) {
      if (isDeployed) add(at + pick(0, 0, 3, 400), by);
      if (random.chance(isDeployed ? 15 : 60)) add(at + period * pick(0.001, 0.1, 0.6, 0.99), by, { boots: true });
    }
    if (tick === 0 || random.chance(20)) continue;
    const fault = {
      kind: random.pick(kinds),
      at: at + latency * random.between(-2, 12),
      ms: pick(300, 5_000, 40_000, period * 0.55),
    };
    const isForAll = /cut|mute|refuse/.test(fault.kind) && random.chance(75);
    for (let by = 0; by < (isForAll ? processes : 1); by++) faults.push({ ...fault, by });
  }
  const job = { ...program.job!, period, catchUp: pick(undefined, period * 0.3, period * 2, period * 2) };
  return { ...program, job, calls, faults };
}

/** Yields slightly simpler variants of the program, for shrinking a failing program. */
export function* simplifications(program: Program): Generator<Program> {
  const changed = (change: (copy: Program) => unknown): Program => {
    const copy = JSON.parse(JSON.stringify(program)) as Program;
    change(copy);
    return copy;
  };
  for (const part of ['calls', 'faults'] as const)
    for (let size = program[part].length; size >= 1; size >>= 1)
      for (let i = 0; i < program[part].length; i += size) yield changed((copy) => copy[part].splice(i, size));
  if (program.isMixed) yield changed((copy) => delete copy.isMixed);
  for (const [i, call] of program.calls.entries()) {
    for (const name of ['times', 'fails', 'heeds', 'abortAfter'] as const)
      if (name in call) yield changed(({ calls }) => delete calls[i]![name]);
    for (const name of Object.keys(call.options))
      if (name !== 'waitTimeout') yield changed(({ calls }) => delete calls[i]!.options[name]);
    for (const j of call.inner?.keys() ?? []) yield changed(({ calls }) => calls[i]!.inner!.splice(j, 1));
    if (call.keys.length > 1)
      for (const j of call.keys.keys()) yield changed(({ calls }) => calls[i]!.keys.splice(j, 1));
    if (call.lasts > 0) yield changed(({ calls }) => (calls[i]!.lasts = 0));
  }
}
