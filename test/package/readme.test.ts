import { exec } from 'node:child_process';
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { nameOf } from '../docs/compile';
import { readPage } from '../docs/pages';
import { Server } from '../support/servers/server';
import { until } from '../support/servers/until';
import { cachedFolder } from './cached-folder';
import { nodeOf } from './node-versions';
import { npm } from './npm';
import { pack, unpack } from './pack';

type Manager = 'npm' | 'pnpm';

/** The pnpm version is pinned, because a registry may list a new pnpm release before the package with its binary is available. */
const PNPM = 'pnpm@12.28.0';

/** The dev dependencies needed to build and run a new project. The Nest CLI adds the others for testing, linting and formatting. */
const TOOLS = /^(@nestjs\/(cli|schematics)|@types\/node|typescript)$/;

const readme = readPage('README.md');
/** Returns the commands of the block that is marked as this step of the quick start. */
function commandsOf(step: string): string[] {
  return readme.blocks
    .find(({ notes }) => notes.get('step') === step)!
    .text.trimEnd()
    .split('\n');
}
const install = [...commandsOf('install'), ...commandsOf('generate')].filter((line) => !line.startsWith('#'));
const start = commandsOf('start');

let folder: string;
let env: Record<string, string>;
/** Receives the telemetry of new Nest 12 projects, so that it is not sent to Nest's server. */
const collector = createServer((request, response) => request.resume().on('end', () => response.end('{}')));

beforeAll(async () => {
  const node = await nodeOf('24');
  const pnpm = await cachedFolder(PNPM, (made) => npm(['install', '--prefix', made, PNPM], made));
  await new Promise<void>((resolve) => collector.listen(0, '127.0.0.1', resolve));
  env = {
    PATH: [dirname(node), join(pnpm, 'node_modules/.bin'), process.env['PATH']].join(delimiter),
    OBSERVE_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    NO_COLOR: '1',
    npm_config_prefer_offline: 'true',
    npm_config_ignore_scripts: 'true', // the package is already built
  };
  folder = await mkdtemp(join(tmpdir(), 'nestlock-readme-'));
});

afterAll(async () => {
  collector.close();
  await rm(folder, { recursive: true, force: true });
});

/** Runs a shell command, and rejects with its output if it fails. */
async function run(command: string, cwd: string): Promise<void> {
  const { NODE_OPTIONS: _, JEST_WORKER_ID: __, NODE_ENV: ___, ...others } = process.env;
  await promisify(exec)(command, { cwd, env: { ...others, ...env } }).catch(
    (error: { stdout: string; stderr: string }) => {
      throw new Error(`${command}\n${error.stdout}${error.stderr}`);
    },
  );
}

/** Creates a project with `nest new`, next to the unpacked package. Returns the folder of the project. */
async function newProject(nest: string, manager: Manager): Promise<string> {
  const place = join(folder, `${manager}-${nest}`);
  const project = join(place, 'shop');
  await mkdir(project, { recursive: true });
  await cp(await unpack(await pack()), join(place, 'nestlock'), { recursive: true });
  // The package is already built, and has no build script. npm 10 would run "prepare" despite ignore-scripts.
  await run('npm pkg delete scripts.prepare', join(place, 'nestlock'));
  // Installs the Nest CLI directly into the project folder, because the generated project needs it too. This saves a second install.
  await run(`${manager} add @nestjs/cli@${nest}`, project);
  await Promise.all(
    ['package.json', 'package-lock.json', 'pnpm-lock.yaml'].map((name) => rm(join(project, name), { force: true })),
  );
  const flags = `--skip-git --skip-install --package-manager ${manager}${nest === '12' ? ' --no-observe' : ''}`;
  await run(`npx nest new shop --directory . ${flags}`, project);
  const change = async (name: string, how: (text: string) => string) =>
    writeFile(join(project, name), how(await readFile(join(project, name), 'utf8')));
  await change('package.json', (text) => {
    const { devDependencies, ...manifest } = JSON.parse(text) as { devDependencies: object };
    const tools = Object.entries(devDependencies).filter(([name]) => TOOLS.test(name));
    return JSON.stringify({ ...manifest, devDependencies: Object.fromEntries(tools) });
  });
  await change('tsconfig.json', (text) => text.replace('"vitest/globals", ', ''));
  await run(`${manager} install`, project);
  return project;
}

/** Adapts a README command to the Nest version and the package manager, and makes it use a free port. */
function command(line: string, nest: string, manager: Manager): string {
  const schedule =
    new RegExp(`Nest ${nest}[^.]*\`(@nestjs/schedule@\\d+)`).exec(readme.text)?.[1] ?? '@nestjs/schedule';
  const own = line.replace('@nestjs/schedule', schedule).replace(/PORT=\d+/, 'PORT=0');
  return manager === 'npm' ? own : own.replace('npm install', 'pnpm add').replace('npm run', 'pnpm run');
}

it.concurrent.each<[string, Manager]>([
  ['10', 'npm'],
  ['12', 'pnpm'],
])('the README starts a new project of Nest %s with %s', async (nest, manager) => {
  const project = await newProject(nest, manager);
  for (const line of install) await run(command(line, nest, manager), project);
  for (const block of readme.blocks.filter((each) => each.lang === 'ts')) {
    // Changes the job to fire every second and to hold its lock for the whole test, so that a second report always indicates a bug.
    const text = block.text.replace('*/10 *', '* *').replace('pid}.`);', 'pid}.`); await sleep(3_600_000);');
    await writeFile(join(project, nameOf(block)!), text);
  }
  const [build, ...starts] = start.map((line) => command(line, nest, manager));
  await run(build!, project);

  const settings = Object.entries(env).map(([name, value]) => `${name}=${value}`);
  const clean = ['env', '-u', 'NODE_OPTIONS', '-u', 'NODE_ENV', ...settings, 'sh', '-c'];
  const instances = starts.map(
    (line) =>
      new Server({ name: 'instance', command: () => [...clean, `cd '${project}' && ${line}`], ready: /started/ }, 0),
  );
  const countInLogs = (words: RegExp): number[] => instances.map((each) => each.log().match(words)?.length ?? 0);
  try {
    await Promise.all(instances.map((each) => each.start()));
    await until('a report, and two instances that have skipped it', () => {
      return (
        countInLogs(/The report was sent/g).some(Boolean) &&
        countInLogs(/ReportJob\.send was skipped: \S+ holds/g).every(Boolean)
      );
    });
    expect(countInLogs(/The report was sent/g).sort()).toEqual([0, 1]);
  } finally {
    for (const each of instances) {
      await each.kill();
      await each.stop();
    }
  }
});
