import { exec } from 'node:child_process';
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { Server, startOnFreePort } from '../support/servers/server';
import { cachedFolder } from './cached-folder';
import { npm } from './npm';
import { pack, unpack } from './pack';

export type Manager = 'npm' | 'pnpm';

/** The pnpm version is pinned, because a registry may list a new pnpm release before the package with its binary is available. */
const PNPM = 'pnpm@12.28.0';

/** The dev dependencies needed to build and run a new project. The Nest CLI adds the others for testing, linting and formatting. */
const TOOLS = /^(@nestjs\/(cli|schematics)|@types\/node|typescript)$/;

/** Returns the environment variables that a reader's shell has in addition: pnpm, and settings for speed. */
export async function readerVariables(): Promise<Record<string, string>> {
  const pnpm = await cachedFolder(PNPM, (made) => npm(['install', '--prefix', made, PNPM], made));

  return {
    PATH: [join(pnpm, 'node_modules/.bin'), process.env['PATH']].join(delimiter),
    NO_COLOR: '1',
    npm_config_prefer_offline: 'true',
    npm_config_ignore_scripts: 'true', // the package is already built
  };
}

/** A running instance of a project. */
class Instance extends Server {
  /** Requests the generated route, because Nest logs its start before it listens. */
  override async serves(): Promise<boolean> {
    const response = await fetch(`http://${this.host}:${this.port}`);
    return (await response.text()) === 'Hello World!';
  }
}

/** A project from `nest new`, in which a test follows the documentation as a reader does. */
export class ReaderProject {
  readonly folder: string;
  private readonly instances: Server[] = [];

  /** @param place - a folder for the project, and for the clone of nestlock beside it */
  constructor(
    readonly nest: string,
    private readonly manager: Manager,
    private readonly place: string,
    private readonly variables: Readonly<Record<string, string>>,
  ) {
    this.folder = join(place, 'shop');
  }

  /** Generates the project and installs its packages. The unpacked package takes the place of the clone. */
  async create(): Promise<void> {
    await mkdir(this.folder, { recursive: true });
    await cp(await unpack(await pack()), join(this.place, 'nestlock'), { recursive: true });
    // The package is already built, and has no build script.
    await this.run('cd ../nestlock && npm pkg delete scripts.prepare');

    // Installs the Nest CLI directly into the project folder, because the generated project needs it too. This saves a second install.
    await this.run(`${this.manager} add @nestjs/cli@${this.nest}`);
    for (const name of ['package.json', 'package-lock.json', 'pnpm-lock.yaml']) {
      await rm(join(this.folder, name), { force: true });
    }

    const telemetry = this.nest === '12' ? '--no-observe' : '';
    const flags = `--skip-git --skip-install --package-manager ${this.manager} ${telemetry}`;
    await this.run(`npx nest new shop --directory . ${flags}`);

    await this.change('package.json', (text) => {
      const { devDependencies, ...manifest } = JSON.parse(text) as { devDependencies: object };
      const tools = Object.entries(devDependencies).filter(([name]) => TOOLS.test(name));
      return JSON.stringify({ ...manifest, devDependencies: Object.fromEntries(tools) });
    });
    await this.change('tsconfig.json', (text) => text.replace('"vitest/globals", ', ''));
    await this.run(`${this.manager} install`);
  }

  /** Runs a shell script in the project, and resolves with its output. Rejects with the output if the script fails. */
  async run(script: string): Promise<string> {
    const { NODE_OPTIONS: _, JEST_WORKER_ID: __, NODE_ENV: ___, ...others } = process.env;
    const env = { ...others, ...this.variables };

    try {
      const { stdout } = await promisify(exec)(script, { cwd: this.folder, env });
      return stdout;
    } catch (error) {
      const { stdout, stderr } = error as { stdout: string; stderr: string };
      throw new Error(`${script}\n${stdout}${stderr}`);
    }
  }

  /** Runs a command of the documentation with the project's package manager. */
  async follow(command: string): Promise<void> {
    await this.run(this.withManager(command));
  }

  /** Saves a file of the documentation. On Nest 11, omits the `.js` from relative imports, as the pages advise. */
  async paste(name: string, text: string): Promise<void> {
    const source = this.nest === '12' ? text : text.replace(/(from '\.\/.*)\.js'/g, "$1'");
    await writeFile(join(this.folder, name), source);
  }

  /** Starts an instance with a command such as `PORT=3001 npm run start:prod`, but on a free port. */
  async start(command: string): Promise<Server> {
    const settings = Object.entries(this.variables).map(([name, value]) => `${name}=${value}`);
    const shell = ['env', '-u', 'NODE_OPTIONS', '-u', 'NODE_ENV', ...settings, 'sh', '-c'];

    const instance = await startOnFreePort((port) => {
      const line = this.withManager(command).replace(/PORT=\d+/, `PORT=${port}`);
      const script = `cd '${this.folder}' && ${line}`;
      return new Instance({ name: 'instance', command: () => [...shell, script], ready: /started/ }, port);
    });

    this.instances.push(instance);
    return instance;
  }

  async stopInstances(): Promise<void> {
    for (const instance of this.instances.splice(0)) {
      await instance.kill();
      await instance.stop();
    }
  }

  private withManager(command: string): string {
    if (this.manager === 'npm') return command;
    return command.replace('npm install', 'pnpm add').replace('npm run', 'pnpm run');
  }

  private async change(name: string, how: (text: string) => string): Promise<void> {
    const path = join(this.folder, name);
    await writeFile(path, how(await readFile(path, 'utf8')));
  }
}
