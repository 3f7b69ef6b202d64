import { setTimeout as sleep } from 'node:timers/promises';
import { type Disturbance, now } from './history';
import type { Deployment } from './deployment';
import { Random } from './random';
import type { Fault, schedule } from './schedule';

export interface FaultTargets {
  readonly deployment: Deployment;
  readonly members: readonly { injectFaults(fault: Fault): Promise<void> }[];
  readonly seed: number;
  /** The duration of the run, in ms. */
  readonly duration: number;
  /** Receives a record of each server fault. */
  readonly disturbances: Disturbance[];
}

/** Injects the scheduled faults into the members and the servers. Resolves when the run's duration has elapsed. */
export async function injectFaults(
  plan: ReturnType<typeof schedule>,
  { deployment, members, seed, duration, disturbances }: FaultTargets,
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
      await deployment.faults[kind]!(ms, random);
      disturbances.push({ kind, from, to: now() });
    }),
  ]);
  await sleep(Math.max(0, begin + duration - now()));
}
