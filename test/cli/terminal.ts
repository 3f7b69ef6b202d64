import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '../support/servers/until';
import { MAIN, ROOT } from './command';

/** An interactive shell in a pseudo-terminal, with `nestlock` on its PATH. */
export class Terminal {
  stdout = '';
  private readonly folder = mkdtempSync(join(tmpdir(), 'nestlock-terminal-'));
  private readonly shell: ChildProcessWithoutNullStreams;

  constructor(env: NodeJS.ProcessEnv) {
    const command = `#!/bin/sh\ncd '${ROOT}' && exec '${process.execPath}' ${MAIN.join(' ')} "$@"\n`;
    writeFileSync(join(this.folder, 'nestlock'), command, { mode: 0o755 });
    const PATH = `${this.folder}:${process.env['PATH']}`;
    this.shell = spawn('script', ['-qfc', 'bash --norc --noprofile -i', '/dev/null'], {
      env: { ...process.env, TERM: 'dumb', PS1: '', ...env, PATH },
      detached: true, // the shell exits with the test, not on Ctrl+C
    });
    for (const stream of [this.shell.stdout, this.shell.stderr])
      stream.on('data', (text: Buffer) => (this.stdout += text.toString()));
  }

  type(text: string): void {
    this.shell.stdin.write(text);
  }

  async shows(text: RegExp): Promise<void> {
    await until(`the terminal to show ${String(text)}`, () => text.test(this.stdout), 60_000);
  }

  close(): void {
    this.shell.kill('SIGKILL');
    rmSync(this.folder, { recursive: true, force: true });
  }
}
