import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A file in which processes record, one name per line, which of the forced code paths have succeeded. */
export class WorkLog {
  readonly file = join(tmpdir(), `nestlock-work-${randomUUID()}`);

  /** Returns the expected names that no process has recorded. */
  missing(expected: readonly string[]): string[] {
    const recorded = existsSync(this.file) ? readFileSync(this.file, 'utf8').split('\n') : [];
    return expected.filter((name) => !recorded.includes(name));
  }

  delete(): void {
    rmSync(this.file, { force: true });
  }
}
