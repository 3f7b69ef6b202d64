import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Version } from '../../compat/versions';
import { check, type Verdict } from './checker';
import { wrongWrites } from './committed';
import { type Disturbance, type Entry, now, sectionsOf } from './history';
import type { Interval } from './intervals';
import { counted, leftoversOf, missingWork } from './outcome';
import type { Deployment } from './deployment';
import { Registers } from './registers';
import { SHIFTED_CLOCK_MEMBER, schedule } from './schedule';
import { MemberSupervisor } from './member-supervisor';
import { onSlowReply, onStall, STALL } from './stalls';
import { injectFaults } from './inject-faults';

export interface RunOptions {
  readonly deployment: Deployment;
  readonly seed: number;
  /** The duration of the run, in ms. */
  readonly duration: number;
  /** The number of member processes. Default: 4. */
  readonly members?: number;
  /** Disables server faults. */
  readonly membersOnly?: boolean;
  /** A folder in which to keep the members' history files. Default: the files are deleted. */
  readonly keep?: string | undefined;
  /** A release that every second member uses, as during a deployment. Default: all members use the sources. */
  readonly release?: Version | undefined;
}

export interface Report extends Verdict {
  /** How often each fault happened. */
  readonly faults: Readonly<Record<string, number>>;
  /** How often the register that checks tokens refused a stale holder. */
  readonly refused: number;
  /** How many updates were lost in the register that checks fencing tokens. */
  readonly lostFenced: number;
  /** How many updates were lost without fencing tokens, although holders check `held` right before they write. */
  readonly lostOpen: number;
  /** How many of the critical sections ran on `release`. */
  readonly releaseSections: number;
}

const CALLERS = 6;
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const SHARED_KEYS = ['s', 't'];
/** How soon the store must be empty after all members have exited, in ms. Short, because locks left by faults have expired by then. */
const CLEANUP_TIMEOUT = 1_000;
/** Replaces `CLEANUP_TIMEOUT` after a recent stall of the machine or the servers, in ms. Allows locks whose release failed to expire. */
const CLEANUP_TIMEOUT_AFTER_STALL = 10_000;

/** Lets members acquire locks while faults are injected, and checks the recorded histories. */
export async function run(options: RunOptions): Promise<Report> {
  const { deployment, seed, duration, members = 4, membersOnly, keep, release } = options;
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-chaos-'));
  const registers = new Registers();
  const disturbances: Disturbance[] = [];
  const supervisors: MemberSupervisor[] = [];
  // Record the stalls of this process as disturbances: it runs the proxies, so each stall delays the network traffic of all members.
  const stalls: Disturbance[] = [];
  const note = (interval: Interval): void => void stalls.push({ kind: STALL, ...interval });
  const stopMonitoring = onStall(note);
  const stopProbing = onSlowReply(() => deployment.ask(), note);
  try {
    await deployment.table?.create(KEYS);
    for (let i = 0; i < members; i++) supervisors.push(await supervisorOf(i));
    await Promise.all(supervisors.map((supervisor) => supervisor.start()));
    const { ttl } = deployment.promises;
    const serverFaults = membersOnly ? [] : Object.keys(deployment.faults);
    const { longestFault: longestServerFault, faultDuration: serverFaultDuration } = deployment;
    const plan = schedule({ seed, duration, ttl, members, serverFaults, longestServerFault, serverFaultDuration });
    await injectFaults(plan, { deployment, members: supervisors, seed, duration, disturbances });
    await Promise.all(supervisors.map((supervisor) => supervisor.end()));
    await stopProbing();

    const sourceEntries = entriesOf(supervisors.filter((_, i) => !usesRelease(i)));
    const releaseEntries = entriesOf(supervisors.filter((_, i) => usesRelease(i)));
    const entries = [...sourceEntries, ...releaseEntries];
    const sourceSections = sectionsOf(sourceEntries);
    const releaseSections = sectionsOf(releaseEntries);
    const sections = [...sourceSections, ...releaseSections];

    for (const entry of entries) if (entry.what === 'stood') stalls.push({ kind: STALL, ...entry });
    const wasQuiet = stalls.every(({ to }) => to < now() - CLEANUP_TIMEOUT_AFTER_STALL);
    const left = await leftoversOf(deployment, wasQuiet ? CLEANUP_TIMEOUT : CLEANUP_TIMEOUT_AFTER_STALL);
    const verdict = check(sections, [...disturbances, ...stalls], deployment.promises);
    const lostFenced = registers.lost('fenced');
    const violations = [
      ...verdict.violations,
      ...missingWork(sourceSections),
      ...(release ? missingWork(releaseSections).map((text) => `${text} on the release`) : []),
      ...(deployment.missingWork?.() ?? []),
      ...supervisors.flatMap(({ complaints }) => complaints),
      ...left,
      ...(deployment.table ? wrongWrites(await deployment.table.values(), await deployment.table.log(), sections) : []),
      ...(lostFenced === 0 ? [] : [`${lostFenced} updates were lost though tokens were to see to that`]),
    ];
    return {
      ...verdict,
      violations,
      faults: counted(disturbances),
      refused: registers.refused,
      lostFenced,
      lostOpen: registers.lost('open'),
      releaseSections: releaseSections.filter(({ held }) => held.length > 0).length,
    };
  } catch (error) {
    for (const supervisor of supervisors) supervisor.abandon();
    throw error;
  } finally {
    stopMonitoring();
    void stopProbing();
    if (keep !== undefined) {
      writeFileSync(join(folder, 'disturbances.json'), JSON.stringify([...disturbances, ...stalls]));
      cpSync(folder, keep, { recursive: true });
    }
    rmSync(folder, { recursive: true, force: true });
  }

  function usesRelease(i: number): boolean {
    return release !== undefined && i % 2 === 1;
  }

  async function supervisorOf(i: number): Promise<MemberSupervisor> {
    const { promises, commandTimeout, hasShared = true, hasHandles = true, table } = deployment;
    const sharedKeys = hasShared ? SHARED_KEYS : [];
    const plan = {
      seed: seed + 1_000 * i,
      callers: CALLERS,
      keys: KEYS,
      sharedKeys,
      ttl: promises.ttl,
      commandTimeout,
      project: usesRelease(i) ? await release!.project() : undefined,
    };
    const link = await deployment.link();
    const name = String.fromCharCode('A'.charCodeAt(0) + i);
    const supervisor = new MemberSupervisor(
      name,
      folder,
      link,
      { ...plan, hasHandles, table: table?.name },
      registers,
      disturbances,
    );
    if (i === SHIFTED_CLOCK_MEMBER) await supervisor.useClock();
    return supervisor;
  }
}

function entriesOf(supervisors: readonly MemberSupervisor[]): Entry[] {
  return supervisors.flatMap(({ histories }) => histories.flatMap(read));
}

function read(history: string): Entry[] {
  const lines = readFileSync(history, 'utf8').split('\n');
  lines.pop(); // empty, or the incomplete last line of a killed process
  return lines.map((line) => JSON.parse(line) as Entry);
}
