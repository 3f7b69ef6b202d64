import { readArguments } from '../../lib/cli/arguments';
import { parseFlags } from '../../demo/cli/parse-flags';
import type { Block } from './pages';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly scripts: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
}

/** Commands that are available in a project created by the Nest CLI. */
const NEST_COMMANDS = ['npx nest generate', 'npm run start:prod'];

/** Returns an error for each invalid command of a shell block: unknown programs, npm scripts and options, and unexpected packages. */
export function shellErrors({ text, where }: Block, manifest: Manifest): string[] {
  return text
    .split('\n')
    .map((line) => line.replace(/(^|\s)#.*/, '').trim())
    .filter((line) => line !== '')
    .map((line) => commandError(line, manifest))
    .filter((fault) => fault !== undefined)
    .map((fault) => `${where}: ${fault}`);
}

function commandError(line: string, manifest: Manifest): string | undefined {
  const [command, verb, ...rest] = line.replace(/^([A-Z_]+=\S+\s+)+/, '').split(/\s+/);
  if (['seq', 'curl', 'node', 'export'].includes(command!)) return undefined;
  if (NEST_COMMANDS.includes([command, verb, rest[0]].join(' '))) return undefined;
  if (command === 'npx' && verb === manifest.name) return cliArgumentError(rest);
  if (command !== 'npm') return `What is ${command}?`;
  if (verb === 'pack') return rest.join() === `../${manifest.name}` ? undefined : `${line}?`;
  if (verb === 'install') {
    const known = [`./${manifest.name}-${manifest.version}.tgz`, ...Object.keys(manifest.peerDependencies)];
    return rest
      .filter((name) => !known.includes(name) && !name.startsWith('@nestjs/'))
      .map((name) => `npm install ${name}?`)[0];
  }
  const script = verb === 'run' ? rest[0]! : verb!;
  if (!Object.hasOwn(manifest.scripts, script)) return `There is no script "${script}"`;
  if (script !== 'demo' || rest.length < 2) return undefined;
  try {
    parseFlags(rest.slice(2)); // the arguments after "demo" and "--"
    return undefined;
  } catch (error) {
    return `${line}: ${(error as Error).message}`;
  }
}

function cliArgumentError(args: readonly string[]): string | undefined {
  try {
    readArguments(args, { NESTLOCK_URL: 'postgres://localhost/app' });
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
