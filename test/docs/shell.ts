import { readArguments } from '../../lib/cli/arguments';
import { parseFlags } from '../../demo/cli/parse-flags';
import { packageVersion } from '../support/servers/package-version';
import type { Block } from './pages';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly scripts: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
}

/** Commands that are available in a project created by the Nest CLI. */
const NEST_COMMANDS = ['npx nest generate', 'npm run start:prod'];

/** Programs and shell built-ins whose arguments are not checked. */
const SHELL_COMMANDS = ['cat', 'curl', 'echo', 'export', 'node', 'seq', 'wait'];

/** The packages that the guides install, besides nestlock's peer dependencies and Nest's own packages. */
const OTHER_PACKAGES = [
  '@nestjs-cls/transactional',
  '@nestjs-cls/transactional-adapter-typeorm',
  '@opentelemetry/api',
  '@opentelemetry/sdk-node',
  '@types/pg',
  'bullmq',
  'cache-manager',
  `cron@${packageVersion('cron')}`, // installed by @nestjs/schedule
  'cron-parser',
  'drizzle-orm',
  'keyv',
  'nestjs-cls',
  'prom-client',
  'typeorm',
];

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
  if (SHELL_COMMANDS.includes(command!)) return undefined;
  if (NEST_COMMANDS.includes([command, verb, rest[0]].join(' '))) return undefined;
  if (command === 'npx' && verb === manifest.name) return cliArgumentError(rest);
  if (command !== 'npm') return `What is ${command}?`;
  if (verb === 'pack') return rest.join() === `../${manifest.name}` ? undefined : `${line}?`;
  if (verb === 'install') return installError(rest, manifest);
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

function installError(args: readonly string[], manifest: Manifest): string | undefined {
  const tarball = `./${manifest.name}-${manifest.version}.tgz`;
  const known = [tarball, ...Object.keys(manifest.peerDependencies), ...OTHER_PACKAGES];

  const names = args
    .filter((arg) => !['--save-dev', '--save-exact'].includes(arg))
    .map((arg) => arg.replace(/@\d+$/, ''));
  const unknown = names.find((name) => !known.includes(name) && !name.startsWith('@nestjs/'));
  return unknown === undefined ? undefined : `npm install ${unknown}?`;
}

function cliArgumentError(args: readonly string[]): string | undefined {
  try {
    readArguments(args, { NESTLOCK_URL: 'postgres://localhost/app' });
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
