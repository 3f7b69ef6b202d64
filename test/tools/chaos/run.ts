import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { check, type Verdict } from './checker';
import { wrongWrites } from './committed';
import { type Disturbance, type Entry, now, sectionsOf } from './history';
import type { Interval } from './intervals';
import { counted, leftoversOf } from './outcome';
import type { Place } from './deployment';
import { Registers } from './registers';
import { MOVABLE, schedule } from './schedule';
import { Slot } from './member-supervisor';
import { onSlowAnswer, onStandstill, STANDSTILL } from './stalls';
import { injectFaults } from './inject-faults';

export interface RunOptions {
  readonly place: Place;
  readonly seed: number;
  /** In ms. */
  readonly duration: number;
  /** How many processes. Default: 4. */
  readonly members?: number;
  /** Leaves the servers alone. */
  readonly membersOnly?: boolean;
  /** A folder for the histories of the members. Default: they are deleted. */
  readonly keep?: string | undefined;
}

export interface Report extends Verdict {
  /** How often each fault happened. */
  readonly faults: Readonly<Record<string, number>>;
  /** How often the register that checks tokens refused a stale holder. */
  readonly refused: number;
  /** How many updates were lost where tokens are checked. */
  readonly lostFenced: number;
  /** How many were lost where holders look whether they have the lock right before they write, and nobody checks a token. */
  readonly lostOpen: number;
}

const CALLERS = 6;
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const SHARED_KEYS = ['s', 't'];
/** How soon nothing must be left when all members have ended, in ms: there was peace before, for longer than a ttl. */
const TIDY = 1_000;
/** The same if the machine or the servers stood still within this time: what could not be released then has to expire. */
const TIDY_AFTER_STANDSTILL = 10_000;

/** Has members take locks while things go wrong, and checks what they have seen. */
export async function run({ place, seed, duration, members = 4, membersOnly, keep }: RunOptions): Promise<Report> {
  const folder = mkdtempSync(join(tmpdir(), 'nestlock-chaos-'));
  const registers = new Registers();
  const disturbances: Disturbance[] = [];
  const slots: Slot[] = [];
  // The machine may do something else for a while. This process has the proxies: when it stands still, so do all messages.
  const standstills: Disturbance[] = [];
  const note = (interval: Interval): void => void standstills.push({ kind: STANDSTILL, ...interval });
  const stopLooking = onStandstill(note);
  const stopAsking = onSlowAnswer(() => place.ask(), note);
  try {
    await place.table?.create(KEYS);
    for (let i = 0; i < members; i++) slots.push(await slotOf(i));
    await Promise.all(slots.map((slot) => slot.start()));
    const { ttl } = place.promises;
    const serverFaults = membersOnly ? [] : Object.keys(place.faults);
    const { longestFault: longestServerFault, faultDuration: serverFaultDuration } = place;
    const plan = schedule({ seed, duration, ttl, members, serverFaults, longestServerFault, serverFaultDuration });
    await injectFaults(plan, { place, members: slots, seed, duration, disturbances });
    await Promise.all(slots.map((slot) => slot.end()));
    await stopAsking();
    const entries = slots.flatMap(({ histories }) => histories.flatMap(read));
    const sections = sectionsOf(entries);
    for (const entry of entries) if (entry.what === 'stood') standstills.push({ kind: STANDSTILL, ...entry });
    const wasPeace = standstills.every(({ to }) => to < now() - TIDY_AFTER_STANDSTILL);
    const left = await leftoversOf(place, wasPeace ? TIDY : TIDY_AFTER_STANDSTILL);
    const verdict = check(sections, [...disturbances, ...standstills], place.promises);
    const lostFenced = registers.lost('fenced');
    const violations = [
      ...verdict.violations,
      ...slots.flatMap(({ complaints }) => complaints),
      ...left,
      ...(place.table ? wrongWrites(await place.table.values(), await place.table.log(), sections) : []),
      ...(lostFenced === 0 ? [] : [`${lostFenced} updates were lost though tokens were to see to that`]),
    ];
    const lostOpen = registers.lost('open');
    return { ...verdict, violations, faults: counted(disturbances), refused: registers.refused, lostFenced, lostOpen };
  } catch (error) {
    for (const slot of slots) slot.abandon();
    throw error;
  } finally {
    stopLooking();
    void stopAsking();
    if (keep !== undefined) {
      writeFileSync(join(folder, 'disturbances.json'), JSON.stringify([...disturbances, ...standstills]));
      cpSync(folder, keep, { recursive: true });
    }
    rmSync(folder, { recursive: true, force: true });
  }

  async function slotOf(i: number): Promise<Slot> {
    const { promises, commandTimeout, hasShared = true, hasHandles = true, table } = place;
    const sharedKeys = hasShared ? SHARED_KEYS : [];
    const plan = {
      seed: seed + 1_000 * i,
      callers: CALLERS,
      keys: KEYS,
      sharedKeys,
      ttl: promises.ttl,
      commandTimeout,
    };
    const link = await place.link();
    const name = String.fromCharCode('A'.charCodeAt(0) + i);
    const slot = new Slot(name, folder, link, { ...plan, hasHandles, table: table?.name }, registers, disturbances);
    if (i === MOVABLE) await slot.useClock();
    return slot;
  }
}

function read(history: string): Entry[] {
  const lines = readFileSync(history, 'utf8').split('\n');
  lines.pop(); // empty, or what a process that was killed did not come to write
  return lines.map((line) => JSON.parse(line) as Entry);
}
