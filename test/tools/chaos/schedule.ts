import { Random } from './random';

/** A scheduled fault. It begins `at` ms after the start of the run, and lasts for `ms`. */
export interface Fault {
  readonly at: number;
  readonly kind: string;
  readonly ms: number;
}

export interface ScheduleOptions {
  readonly seed: number;
  /** The duration of the run, in ms. */
  readonly duration: number;
  readonly ttl: number;
  readonly members: number;
  readonly serverFaults: readonly string[];
  /** The longest duration of a server fault, as a multiple of the ttl. Default: 1.5. */
  readonly longestServerFault?: number | undefined;
  /** The minimum and maximum duration of a server fault, in ms. Overrides `longestServerFault`. */
  readonly serverFaultDuration?: readonly [number, number] | undefined;
  /** Returns the possible faults of a member. Default: the faults of a process that uses the library directly. */
  readonly kindsOf?: (index: number) => readonly Kind[];
  /** The fault-free time after each period of faults, in ms. Default: 12 s, because some guarantees can only be checked without faults. */
  readonly quietPeriod?: number;
}

/** A type of member fault, with its relative frequency and the range of its duration in multiples of the ttl. */
export interface Kind {
  readonly kind: string;
  readonly weight: number;
  readonly from: number;
  readonly to: number;
}

const MEMBER_FAULTS = [
  { kind: 'kill', weight: 3, from: 0, to: 0.5 },
  { kind: 'stop', weight: 5, from: 0.3, to: 2.5 },
  { kind: 'block', weight: 2, from: 0.2, to: 1.5 },
  { kind: 'cut', weight: 2, from: 0, to: 1.5 },
  { kind: 'silence', weight: 2, from: 0.2, to: 2 },
  { kind: 'lose replies', weight: 2, from: 0.02, to: 0.3 },
  { kind: 'delay', weight: 1, from: 0.5, to: 2 },
  { kind: 'clock', weight: 1, from: 1, to: 2 },
] as const satisfies readonly Kind[];

/** The index of the member whose clock can be shifted. */
export const SHIFTED_CLOCK_MEMBER = 0;

export type MemberFault = (typeof MEMBER_FAULTS)[number]['kind'];

/** The range of the time between two faults of one member, or of the servers, in ms. */
const MEMBER_PAUSE = [1_000, 10_000] as const;
const SERVER_PAUSE = [5_000, 15_000] as const;
/** The length of each period of faults, in ms. */
const FAULT_PERIOD = 50_000;

const usualKinds = (index: number): readonly Kind[] =>
  MEMBER_FAULTS.filter(({ kind }) => kind !== 'clock' || index === SHIFTED_CLOCK_MEMBER);

/** Returns the faults of each member and of the servers, in chronological order. The same options give the same schedule. */
export function schedule(options: ScheduleOptions): { readonly members: Fault[][]; readonly servers: Fault[] } {
  const { seed, duration, ttl, members, serverFaults, longestServerFault = 1.5 } = options;
  const { kindsOf = usualKinds, quietPeriod = 12_000 } = options;
  const [shortest, longest] = options.serverFaultDuration ?? [0.1 * ttl, longestServerFault * ttl];
  const random = new Random(seed);
  const inTime = (pause: readonly [number, number], make: (at: number) => Fault): Fault[] => {
    const faults: Fault[] = [];
    for (let at = random.between(...pause) / 2; at < duration - quietPeriod;) {
      const fault = make(at);
      const inPeriod = at % (FAULT_PERIOD + quietPeriod);
      if (inPeriod + fault.ms > FAULT_PERIOD) {
        at += FAULT_PERIOD + quietPeriod - inPeriod + random.between(...pause) / 2;
        continue;
      }
      faults.push(fault);
      at += fault.ms + random.between(...pause);
    }
    return faults;
  };
  const memberFaults = (index: number): Fault[] => {
    const kinds = kindsOf(index).flatMap((fault) => Array.from({ length: fault.weight }, () => fault));
    return inTime(MEMBER_PAUSE, (at) => {
      const { kind, from, to } = random.pick(kinds);
      return { at, kind, ms: random.between(from * ttl, to * ttl) };
    });
  };
  const serverFault = (at: number): Fault => {
    return { at, kind: random.pick(serverFaults), ms: random.between(shortest, longest) };
  };
  return {
    members: Array.from({ length: members }, (_, index) => memberFaults(index)),
    servers: serverFaults.length === 0 ? [] : inTime(SERVER_PAUSE, serverFault),
  };
}
