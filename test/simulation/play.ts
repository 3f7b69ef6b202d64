import { Calls } from './calls';
import { Holders } from './holders';
import { type Program, simplifications } from './program';
import { START, System } from './system';
import { Ticks } from './ticks';
import { Workload } from './workload';
import { World } from './world';

export interface Result {
  readonly violations: ReadonlyMap<string, string>;
  readonly sections: number;
  /** See `Holders.overlap`. */
  readonly overlap: number;
}

/**
 * Runs a program in the simulation. Requires `prepareCopies` and `prepareLua` to have been called.
 *
 * @param trace - receives one line for each lock call, store request and fault
 */
export async function play(program: Program, trace?: string[]): Promise<Result> {
  const world = new World(trace);
  const system = new System(world, program);
  const calls = new Calls(system);
  const holders = new Holders(system, calls);
  const ticks = new Ticks(system, calls);
  const workload = new Workload(system, calls, holders, ticks);
  const onRejection = (error: any): void => world.fail('unhandled rejection', String(error?.stack));
  process.on('unhandledRejection', onRejection);
  world.afterStep = () => holders.check();
  system.onClosed = (instance) => holders.checkClosed(instance);
  for (const spec of program.calls) workload.schedule(spec, START + spec.at);
  await runToEnd(system).catch((error: Error) => world.fail('exception', String(error.stack)));
  ticks.check();
  process.off('unhandledRejection', onRejection);
  return { violations: world.violations, sections: holders.sections, overlap: holders.overlap };
}

/** Checks that every call settles, and that no lock or timer is left. */
async function runToEnd(system: System): Promise<void> {
  const { world, store, isCalm, longest, slack } = system;
  await world.run(5e6, system.isIdle);
  await world.run(system.faultsUntil);
  await world.run(5e6, system.isIdle);
  if (!system.isIdle()) return world.fail('call never settles', '');
  // Without faults, only tickets, short ticks and `minHold` keep a lock. After a fault, a lock may remain until it expires.
  const mayRemain = !system.isBrief || system.uses('ticket');
  const expiry = isCalm
    ? longest
    : 2 * longest + 2 * store.commandTimeout + system.durationOf('clock-back', 'freeze', 'suspend');
  await world.run(world.now + (mayRemain ? expiry + 5_000 : Math.max(2_600, system.longestMinHold * 1.01)) + slack);
  for (const [key, holders] of store.locks() ?? []) if (holders.size > 0) world.fail('leaked lock', key);
  for (const instance of system.instances)
    if (!instance.isDead && instance.closingSince === Infinity) system.close(instance);
  await world.run(world.now + 120_000, system.isIdle);
  if (!system.isIdle()) return world.fail('shutdown never settles', '');
  const timers = () => world.events.filter(({ hasRef, owner }) => hasRef !== undefined && !owner!.isDead);
  await world.run(world.now + 2_000);
  for (const { hasRef, owner } of timers()) if (hasRef) world.fail('timer keeps the process alive', owner!.name);
  await world.run(world.now + 600_000);
  for (const { owner } of timers()) world.fail('leaked timer', owner!.name);
}

/** Returns a locally minimal program that still violates the invariant. */
export async function shrink(program: Program, invariant: string): Promise<Program> {
  for (const candidate of simplifications(program))
    if ((await play(candidate)).violations.has(invariant)) return shrink(candidate, invariant);
  return program;
}
