import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockService } from '../../lib/core/lock-service';
import { until } from '../support/servers/until';
import { ROOT } from './command';

const PROGRAM = [join(ROOT, 'scripts/typescript.cjs'), join(__dirname, 'job.fixture.ts')];

/** A program that writes as long as it works. */
export class Job {
  private readonly file: string;

  constructor(folder: string, name: string) {
    this.file = join(folder, name);
    writeFileSync(this.file, '');
  }

  /** @param patience - for how many ms it goes on after it was told to end */
  words(patience: number | 'never'): string[] {
    return [process.execPath, '--require', ...PROGRAM, this.file, String(patience)];
  }

  get lines(): readonly string[] {
    return readFileSync(this.file, 'utf8').split('\n').slice(0, -1);
  }

  /** What it was told. */
  get signals(): readonly string[] {
    return this.lines.filter((line) => line.startsWith('SIG'));
  }

  async begins(): Promise<void> {
    await until('the program to work', () => this.lines.length > 3, 60_000);
  }

  /** Waits for the lock, and resolves with how many lines the program writes beside it. */
  async linesBeside(locks: LockService, key: string): Promise<number> {
    const lock = await locks.acquire(key, { waitTimeout: '50s' });
    const before = this.lines.length;
    await sleep(300);
    await lock.release();
    return this.lines.length - before;
  }
}
