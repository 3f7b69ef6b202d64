// A process of its own beside `nestlock`. It gives signals to all that the command has started, and ends all of it when the lock ends,
// even if `nestlock` is stopped or was killed.
import { setTimeout as sleep } from 'node:timers/promises';
import { Alarm } from '../core/runtime/alarm';
import { machineNow, systemClock } from '../core/runtime/clock';
import { checkProcessList, Family } from './family';
import { END_WITHIN, type Order, type Report } from './guard';
import { complain } from './output';
import { signals } from './signals';

/** A signal that is sent to all processes, or twice to one of them, comes within this time, in ms. */
const TOGETHER = 300;

const [, , run = '', farewell = ''] = process.argv;
const family = new Family(run);
let until = Infinity;
const alarm = new Alarm(systemClock);

function endBy(time: number): void {
  until = time;
  alarm.set(time - machineNow(), kill);
}

function kill(): void {
  family.signal('SIGKILL');
  if (family.find().length > 0) alarm.set(100, kill); // one may have been about to start another
}

/** When something was passed on, or came to this process: then it has come to all, since we are in no group of theirs. */
const heard = new Map<string, number>();

/** Whether those who stop may still do something before. */
let isStopping = false;

async function pass(name: NodeJS.Signals, hasGroupHeard: boolean): Promise<void> {
  const isStop = name === 'SIGTSTP';
  if (isStop || name === 'SIGCONT') isStopping = isStop;
  await sleep(isStop ? 100 : 10);
  if (isStop && !isStopping) return; // continued meanwhile
  const now = machineNow();
  if (name !== 'SIGCONT' && now - (heard.get(name) ?? -Infinity) < TOGETHER) return;
  heard.set(name, now);
  family.signal(isStop ? 'SIGSTOP' : name, hasGroupHeard ? process.ppid : undefined); // without a terminal, nobody obeys SIGTSTP
}

/** If `nestlock` has died unnoticed, an error must not end this process, which is needed just then. */
function say(news: Report): void {
  if (process.connected) process.send!(news, () => undefined);
}

async function report(): Promise<void> {
  for (let ms = 10; ; ms = Math.min(2 * ms, 200)) {
    const left = family.findSome().map(({ name, pid }) => `${name} (${pid})`);
    if (left.length === 0 || ms > 100) say({ left });
    if (left.length === 0) return;
    await sleep(ms);
  }
}

function obey({ first, until: time, tell, pass: name, hasGroupHeard = false, report: isReportWanted }: Order): void {
  if (first !== undefined) family.begin(first);
  if (time !== undefined) endBy(time);
  if (tell) family.signal(tell);
  if (name) void pass(name, hasGroupHeard);
  if (isReportWanted) void report();
  if (time !== undefined) family.find(); // those that leave their parents are known from before
}

/** `nestlock` was killed. */
async function succeed(): Promise<void> {
  const isNeeded = family.find().length > 0;
  family.signal('SIGTERM');
  endBy(Math.min(until, machineNow() + END_WITHIN));
  await report();
  if (isNeeded) complain(farewell); // last, since a terminal can block it
  process.kill(process.pid, 'SIGKILL'); // at a normal end, Node would set the modes of the terminal
}

process.title = 'lock-guard'; // so that `pkill -f nestlock` does not end this process, too
signals.onSignal = (name) => void heard.set(name, machineNow());
process.on('message', obey);
process.on('disconnect', () => void succeed());
try {
  checkProcessList();
  say({ now: machineNow() });
} catch (error) {
  say({ failure: (error as Error).message });
}
