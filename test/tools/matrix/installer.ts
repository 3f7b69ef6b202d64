import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { NODE_PACKAGE } from '../../package/node-versions';
import { root } from '../../package/npm';
import { outputOf } from './command';
import { type Driver, DRIVERS, NEST_PACKAGES, type Server, SERVERS } from './components';

export interface Installed {
  readonly version: string;
  /** The binary of Node.js, the `bin` folder of a server, the package folder of a driver, or the folder `@nestjs`. */
  readonly path: string;
}

export const THIS_NODE: Installed = { version: process.versions.node, path: process.execPath };

export class MicromambaMissing extends Error {}

const CHANNEL = ['--override-channels', '--channel', 'conda-forge'];

/** The options of all npm commands. `--prefer-online` revalidates npm's cached version lists, which could lack a new release. */
const NPM_OPTIONS = ['--prefer-online', '--no-audit', '--no-fund', '--no-update-notifier', '--loglevel=error'];

/** Installs each version once, into a folder that the servers' users can read. Resolves `latest` by asking the registry. */
export class Installer {
  readonly #installations = new Map<string, Promise<string>>();

  constructor(
    private readonly folder: string,
    private readonly micromamba = 'micromamba',
  ) {}

  async server(server: Server, wanted: string): Promise<Installed> {
    const name = SERVERS[server];
    const version = wanted === 'latest' ? latestOf(await this.#micromamba('search', '--json', name), name) : wanted;
    // The prefix `conda-` keeps the folders of MongoDB's server and driver apart, because both packages have the same name.
    const prefix = await this.#once(`conda-${name}-${version}`, (folder) =>
      this.#micromamba('create', '--yes', '--quiet', '--prefix', folder, `${name}==${version}`),
    );
    return { version, path: join(prefix, 'bin') };
  }

  async node(wanted: string): Promise<Installed> {
    const { version, path } = await this.#npmPackage(NODE_PACKAGE, wanted);
    const binary = join(path, 'bin/node');
    chmodSync(binary, 0o755);
    return { version, path: binary };
  }

  driver(driver: Driver, wanted: string, node: Installed): Promise<Installed> {
    const { name, isNative } = DRIVERS[driver];
    return this.#npmPackage(name, wanted, isNative ? node : undefined);
  }

  /** Installs the latest release of each Nest package, in one folder, so that all of them load the same `@nestjs/core`. */
  async nest(): Promise<Installed> {
    const version = await latestOnNpm('@nestjs/core');
    const prefix = await this.#once(`nest-${version}`, (folder) => {
      const cwd = join(folder, 'packages');
      mkdirSync(cwd, { recursive: true });
      // Nest must share its peer dependencies, such as RxJS and TypeORM, with the tests. Node.js finds them through this link.
      symlinkSync(join(root, 'test/node_modules'), join(folder, 'node_modules'));

      const packages = NEST_PACKAGES.map((name) => `${name}@latest`);
      const options = ['--prefix', cwd, '--ignore-scripts', '--legacy-peer-deps', ...NPM_OPTIONS];
      return outputOf('npm', ['install', ...packages, ...options], { cwd });
    });
    return { version, path: join(prefix, 'packages/node_modules/@nestjs') };
  }

  /** @param compileFor - the Node.js for which the install script compiles the package; without it, no scripts run */
  async #npmPackage(name: string, wanted: string, compileFor?: Installed): Promise<Installed> {
    const version = wanted === 'latest' ? await latestOnNpm(name) : wanted;
    const key = `${name}-${version}${compileFor ? `-node-${compileFor.version}` : ''}`;
    const prefix = await this.#once(key, (cwd) => {
      mkdirSync(cwd);
      const manifest = { dependencies: { [name]: version }, allowScripts: { [name]: true } };
      writeFileSync(join(cwd, 'package.json'), JSON.stringify(manifest));
      const args = ['install', '--prefix', cwd, `--ignore-scripts=${!compileFor}`, ...NPM_OPTIONS];
      return outputOf('npm', args, { cwd, env: compileFor ? compilerEnv(compileFor) : process.env });
    });
    return { version, path: join(prefix, 'node_modules', name) };
  }

  async #micromamba(...args: string[]): Promise<string> {
    try {
      return await outputOf(this.micromamba, [...args, ...CHANNEL]);
    } catch (error) {
      throw (error as { code?: unknown }).code === 'ENOENT'
        ? new MicromambaMissing('micromamba is not in PATH')
        : error;
    }
  }

  #once(key: string, install: (folder: string) => Promise<unknown>): Promise<string> {
    const folder = join(this.folder, key);
    const installation = this.#installations.get(key) ?? install(folder).then(() => folder);
    this.#installations.set(key, installation);
    return installation;
  }
}

/** Returns an environment in which the command `node` is this Node.js. */
export function envWith(node: Installed): NodeJS.ProcessEnv {
  return { ...process.env, PATH: [dirname(node.path), process.env['PATH']].join(delimiter) };
}

function compilerEnv(node: Installed): NodeJS.ProcessEnv {
  return {
    ...envWith(node),
    npm_config_nodedir: dirname(dirname(node.path)), // the folder that contains the Node.js headers
    npm_config_build_from_source: 'true',
    CFLAGS: '-O0', // compiles faster
    JOBS: 'max',
  };
}

function latestOf(searchResult: string, name: string): string {
  const { result } = JSON.parse(searchResult) as { result: { pkgs: { version: string }[] } };
  const releases = result.pkgs.map(({ version }) => version).filter((version) => /^[\d.]+$/.test(version));
  const latest = releases.sort((a, b) => a.localeCompare(b, 'en', { numeric: true })).at(-1);
  if (latest === undefined) throw new Error(`conda-forge has no release of ${name} for this platform`);
  return latest;
}

async function latestOnNpm(name: string): Promise<string> {
  return (await outputOf('npm', ['view', name, 'dist-tags.latest', ...NPM_OPTIONS])).trim();
}
