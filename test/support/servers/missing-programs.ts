import { type ProgramName, PROGRAMS, type Remedy } from './all-programs';
import { APT_INSTALL } from './program';

/** A program that is neither installed nor installable. */
export interface MissingProgram {
  readonly name: ProgramName;
  /** Why the installation failed, in one line. */
  readonly reason: string;
  readonly remedy: Remedy;
}

/**
 * Installs the programs, and returns those that are still missing. Call this before a long run, because an installation
 * can exceed a test's timeout.
 *
 * @param names - Default: all programs
 */
export async function installPrograms(names = Object.keys(PROGRAMS) as ProgramName[]): Promise<MissingProgram[]> {
  const results = await Promise.all(names.map(tryToInstall));
  return results.filter((result) => result !== undefined);
}

async function tryToInstall(name: ProgramName): Promise<MissingProgram | undefined> {
  const { install, remedy } = PROGRAMS[name];
  try {
    await install();
    return undefined;
  } catch (error) {
    const { cause, message } = error as Error;
    const output = typeof cause === 'string' ? cause : message;
    const lastLine = output.trim().split('\n').at(-1)!;
    return { name, reason: lastLine, remedy };
  }
}

/** Lists the missing programs with their reasons, followed by one command that installs their Debian packages. */
export function describeMissing(missing: readonly MissingProgram[]): string {
  const lines: string[] = [];
  const packages: string[] = [];
  for (const { name, reason, remedy } of missing) {
    lines.push(`  ${name}: ${reason}`);
    if ('advice' in remedy) lines.push(`    ${remedy.advice}`);
    else packages.push(...remedy.packages);
  }
  if (packages.length > 0) {
    lines.push('To install the missing packages on Debian or Ubuntu, run:');
    lines.push(`  sudo apt-get update && sudo ${APT_INSTALL} ${packages.join(' ')}`);
  }
  return lines.join('\n');
}
