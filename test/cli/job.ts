import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from '../../lib/core/lock-service';
import { until } from '../support/servers/until';
import { ROOT } from './command';

const PROGRAM = [join(ROOT, 'scripts/typescript.cjs'), join(__dirname, 'job.fixture.ts')];

/**
 * The `--ttl` for tests in which the watchdog must kill the command before the lock expires. With a shorter ttl, the watchdog has less
 * than its full margin of one second, which a busy machine can exceed.
 */
export const EXPIRING_TTL = '7s';

/** A program that appends lines to a file for as long as it runs. */
export class Job {
  private readonly file: string;

  constructor(folder: string, name: string) {
    this.file = join(folder, name);
    writeFileSync(this.file, '');
  }

  /** Returns the program's command line. @param exitDelay - how long the program keeps running after a signal, in ms */
  words(exitDelay: number | 'never'): string[] {
    return [process.execPath, '--require', ...PROGRAM, this.file, String(exitDelay)];
  }

  get lines(): readonly string[] {
    return readFileSync(this.file, 'utf8').split('\n').slice(0, -1);
  }

  /** The signals that the program has received. */
  get signals(): readonly string[] {
    return this.lines.filter((line) => line.startsWith('SIG'));
  }

  async waitUntilRunning(): Promise<void> {
    await until('the program to work', () => this.lines.length > 3, 60_000);
  }

  /** Acquires the lock, and returns how many lines the program writes while this process holds the lock. */
  async linesWhileLocked(locks: LockService, key: string): Promise<number> {
    const lock = await locks.acquire(key, { waitTimeout: '50s' });
    const before = this.lines.length;
    await sleep(300);
    await lock.release();
    return this.lines.length - before;
  }
}
