import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { spawnIn } from '../spawn';
import type { Version } from '../versions';
import type { Commands, StoreAddresses } from './member.fixture';

/** A child process that uses locks with one version of nestlock. */
export class Member<C extends Record<keyof C, (...args: never[]) => unknown> = Commands> {
  private readonly ended: Promise<never>;

  private constructor(
    readonly version: Version,
    private readonly child: ChildProcess,
  ) {
    const printed = text(child.stderr!);
    this.ended = once(child, 'exit').then(async () => {
      throw new Error(`A process with ${version.name} has ended: ${await printed}`);
    });
    this.ended.catch(() => undefined);
  }

  static start(version: Version, name: string, places: StoreAddresses): Promise<Member> {
    return Member.spawn<Commands>(version, 'member.fixture.ts', [`${name} (${version.name})`, places]);
  }

  /** Runs a fixture of this folder, and waits for its first message. */
  static async spawn<C extends Record<keyof C, (...args: never[]) => unknown>>(
    version: Version,
    file: string,
    setup: unknown,
  ): Promise<Member<C>> {
    const member = new Member<C>(version, await spawnIn(version, `mixed-versions/${file}`, [JSON.stringify(setup)]));
    await member.answer();
    return member;
  }

  /** Sends a command and returns the reply. Send only one command at a time. */
  async ask<Name extends keyof C>(name: Name, ...args: Parameters<C[Name]>): Promise<unknown> {
    this.child.send([name, ...args]);
    return this.answer();
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.ended.catch(() => undefined);
  }

  private async answer(): Promise<unknown> {
    const [{ value, error }] = (await Promise.race([once(this.child, 'message'), this.ended])) as [
      { value?: unknown; error?: string },
    ];
    if (error !== undefined) throw new Error(`${this.version.name}: ${error}`);
    return value;
  }
}
