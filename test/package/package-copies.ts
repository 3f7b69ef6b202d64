import { cpSync, existsSync, mkdirSync, readFileSync, realpathSync, symlinkSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { devDependencies } from '../package.json';
import { root } from './npm';

/** The folder of each package, by package name. */
type Packages = Readonly<Record<string, string>>;

interface Manifest {
  readonly dependencies?: object;
  readonly optionalDependencies?: object;
  readonly peerDependencies?: object;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
}

/** Finds packages in test/node_modules. A name with a version, such as `ioredis@5`, resolves through its alias in test/package.json. */
export function installed(wanted: readonly string[]): Packages {
  const folders = wanted.map((each) => {
    const [, name, version] = /^(.+?)(@\d+)?$/.exec(each)!;
    const alias = version ? Object.entries(devDependencies).find(([, target]) => target === `npm:${each}`)?.[0] : name;
    if (!alias) throw new Error(`Expected an alias for ${each} in test/package.json`);
    return [name!, join(root, 'test/node_modules', alias)];
  });
  return Object.fromEntries(folders) as Packages;
}

/** Copies packages and their dependencies into a project. As with pnpm, each package can resolve only its own dependencies. */
export function copyPackages(packages: Packages, project: string): void {
  const copies = new Map<string, string>();
  const copy = (name: string, folder: string): string => {
    const source = realpathSync(folder);
    const known = copies.get(source);
    if (known !== undefined) return known;
    const modules = join(project, 'node_modules/.store', String(copies.size), 'node_modules');
    copies.set(source, join(modules, name));
    cpSync(source, join(modules, name), { recursive: true, filter: (path) => path !== join(source, 'node_modules') });
    for (const [need, found] of dependenciesOf(source, packages)) link(copy(need, found), join(modules, need));
    return join(modules, name);
  };
  for (const [name, folder] of Object.entries(packages)) link(copy(name, folder), join(project, 'node_modules', name));
}

/** Returns the name and folder of each dependency of a package. Peer dependencies resolve to the project's packages first. */
function dependenciesOf(folder: string, packages: Packages): (readonly [string, string])[] {
  const manifest = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest;
  const { dependencies: own, optionalDependencies, peerDependencies = {}, peerDependenciesMeta = {} } = manifest;
  const peers = Object.keys(peerDependencies).filter((name) => packages[name] || !peerDependenciesMeta[name]?.optional);
  return [...new Set([...Object.keys({ ...own, ...optionalDependencies }), ...peers])].flatMap((name) => {
    const found = (name in peerDependencies && packages[name]) || find(name, folder);
    return found ? [[name, found] as const] : [];
  });
}

/** Finds a package as Node.js does. Returns `undefined` if it is not installed, as may happen with an optional dependency. */
function find(name: string, from: string): string | undefined {
  const found = join(from, 'node_modules', name);
  if (existsSync(found)) return found;
  return from === dirname(from) ? undefined : find(name, dirname(from));
}

function link(target: string, path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  if (!existsSync(path)) symlinkSync(relative(dirname(path), target), path, 'junction');
}
