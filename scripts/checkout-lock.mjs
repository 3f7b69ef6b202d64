import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { root } from './run.mjs';

/** Has the id of the process that installs or builds here. */
const file = join(root, '.working');

let isOurs = false;

/** Runs the work while no other terminal installs or builds anything here. */
export async function withCheckoutLock(work) {
  if (isOurs) return work();
  for (let isTold = false; !begin(); isTold = true) {
    if (!isTold) console.error('Another process installs or builds here. Waiting for it …');
    await sleep(300);
  }
  isOurs = true;
  try {
    return await work();
  } finally {
    isOurs = false;
    rmSync(file, { force: true });
  }
}

/** Returns false if another process has begun, and lives. */
function begin() {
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
