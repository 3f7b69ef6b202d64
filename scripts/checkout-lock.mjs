import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { root } from './run.mjs';

/** The lock file. Contains the ID of the process that is installing or building in this checkout. */
const file = join(root, '.working');

let isHeld = false;

/** Waits until no other process is installing or building in this checkout, then runs `work` under the lock. Calls can be nested. */
export async function withCheckoutLock(work) {
  if (isHeld) return work();
  for (let isLogged = false; !tryLock(); isLogged = true) {
    if (!isLogged) console.error('Another process is installing or building in this checkout. Waiting for it …');
    await sleep(300);
  }
  isHeld = true;
  try {
    return await work();
  } finally {
    isHeld = false;
    rmSync(file, { force: true });
  }
}

/** Tries to create the lock file, and returns whether that succeeded. Deletes an existing lock file if its owner process has exited. */
function tryLock() {
  try {
    writeFileSync(file, String(process.pid), { flag: 'wx' });
    return true;
  } catch (error) {
    if (error.code !== 'EEXIST') throw error;
  }
  try {
    process.kill(Number(readFileSync(file, 'utf8')), 0);
  } catch {
    rmSync(file, { force: true });
  }
  return false;
}
