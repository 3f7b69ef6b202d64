import { delimiter } from 'node:path';
import { type Component, importName, isDriver, isServer, type Versions } from './components';
import { envWith, type Installed, type Installer, MicromambaMissing, THIS_NODE } from './installer';
import { componentsOf, splitSuites, versionMismatches } from './plan';
import type { Project, Runtime } from './project';
import type { Result } from './report';
import type { Row } from './rows';

type RowInstaller = Pick<Installer, 'node' | 'nest' | 'server' | 'driver'>;

interface Installation {
  readonly installed: Map<Component, Installed>;
  readonly errors: Map<Component, Error>;
}

/** Installs the versions of a row, verifies them, and runs the tests whose components are available. */
export async function runRow(
  row: Row,
  installer: RowInstaller,
  project: Pick<Project, 'link' | 'probe' | 'test'>,
): Promise<Result> {
  const start = performance.now();
  const { installed, errors } = await install(row, installer);
  const { runnable, leftOut } = splitSuites(row.suites, [...errors.keys()]);
  const missing: string[] = [];
  const failures: string[] = [];
  for (const [component, error] of errors) {
    const name = `${component} ${(row.versions as Versions)[component]}`;
    const isExpected = error instanceof MicromambaMissing;
    missing.push(`${name}: ${isExpected ? error.message : 'the installation failed'}`);
    if (!isExpected) failures.push(`${name} could not be installed:\n${error.message}`);
  }

  let versions: Versions = {};
  let tests = { passed: 0, skipped: 0, failures: [] as string[] };
  if (runnable.length > 0) {
    try {
      const entries = [...installed];
      project.link(replacementsOf(installed));
      const runtime = runtimeOf(installed);
      const components = componentsOf(runnable);
      versions = await project.probe(runtime, components);
      const expected = Object.fromEntries(entries.map(([component, { version }]) => [component, version]));
      const mismatches = versionMismatches(components, expected, versions);
      if (mismatches.length > 0) throw new Error(mismatches.join(' '));
      tests = await project.test(
        runtime,
        runnable.flatMap(({ files }) => files),
      );
      if (tests.passed === 0 && tests.failures.length === 0) failures.push('Expected a test to run, but none did.');
    } catch (error) {
      failures.push((error as Error).message);
    }
  }
  const seconds = Math.round((performance.now() - start) / 1000);
  return { row: row.name, versions, ...tests, failures: [...failures, ...tests.failures], missing, leftOut, seconds };
}

async function install(row: Row, installer: RowInstaller): Promise<Installation> {
  const installed = new Map<Component, Installed>();
  const errors = new Map<Component, Error>();
  const attempt = async (component: Component, action: (version: string) => Promise<Installed>): Promise<void> => {
    const version = (row.versions as Versions)[component];
    try {
      if (version !== undefined) installed.set(component, await action(version));
    } catch (error) {
      errors.set(component, error as Error);
    }
  };

  await attempt('Node.js', (version) => installer.node(version));
  if (errors.size > 0) return { installed, errors };
  const node = installed.get('Node.js') ?? THIS_NODE;
  const components = componentsOf(row.suites);
  const drivers = components.filter(isDriver).map((c) => attempt(c, (version) => installer.driver(c, version, node)));
  // One server at a time, because micromamba locks its package cache.
  for (const server of components.filter(isServer))
    await attempt(server, (version) => installer.server(server, version));
  await Promise.all(drivers);
  await attempt('Nest', () => installer.nest());
  return { installed, errors };
}

/** Returns the installed folders that replace entries of `node_modules`, by the name of the entry. */
function replacementsOf(installed: Installation['installed']): Record<string, string> {
  const replacements: Record<string, string> = {};
  for (const [component, { path }] of installed) {
    if (component === 'Nest') replacements['@nestjs'] = path;
    else if (isDriver(component)) replacements[importName(component)] = path;
  }
  return replacements;
}

function runtimeOf(installed: Installation['installed']): Runtime {
  const node = installed.get('Node.js') ?? THIS_NODE;
  const programs = [...installed].filter(([component]) => isServer(component)).map(([, { path }]) => path);
  // Remove the URL variables, which would make the tests use external servers instead of the servers that the row has installed.
  const { POSTGRES_URL: _p, MYSQL_URL: _m, ...env } = envWith(node);
  return { node: node.path, env: { ...env, NESTLOCK_TEST_PROGRAMS: programs.join(delimiter) } };
}
