import { setTimeout as sleep } from 'node:timers/promises';
import { type Disturbance, now } from './history';
import type { Place } from './deployment';
import { Random } from './random';
import type { Fault, schedule } from './schedule';

export interface Sufferers {
  readonly place: Place;
  readonly members: readonly { injectFaults(fault: Fault): Promise<void> }[];
  readonly seed: number;
  /** In ms. */
  readonly duration: number;
  /** Where it says what happens to the servers. */
  readonly disturbances: Disturbance[];
}

/** Has members and servers suffer what is planned for them. Takes as long as the run. */
export async function injectFaults(
  plan: ReturnType<typeof schedule>,
  { place, members, seed, duration, disturbances }: Sufferers,
): Promise<void> {
  const begin = now();
  const random = new Random(seed);
  const play = async (faults: readonly Fault[], cause: (fault: Fault) => Promise<void>): Promise<void> => {
    for (const fault of faults) {
      await sleep(Math.max(0, begin + fault.at - now()));
      await cause(fault);
    }
  };
  await Promise.all([
    ...members.map((member, i) => play(plan.members[i]!, (fault) => member.injectFaults(fault))),
    play(plan.servers, async ({ kind, ms }) => {
      const from = now();
      await place.faults[kind]!(ms, random);
      disturbances.push({ kind, from, to: now() });
    }),
  ]);
  await sleep(Math.max(0, begin + duration - now()));
}
