// Runs the shell steps of the publish workflow on a copy of the package, against a fake registry on this machine.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { version } from '../../package.json';
import { cachedFolder } from './cached-folder';
import { npm, root } from './npm';
import { pack, unpack } from './pack';

interface Job {
  readonly needs?: string;
  readonly steps: readonly { readonly name?: string; readonly run?: string }[];
}

interface Upload {
  readonly versions: Record<string, object>;
  readonly _attachments: Record<string, { readonly data: string }>;
}

const { jobs } = parse(readFileSync(join(root, '.github/workflows/publish.yml'), 'utf8')) as {
  jobs: Record<'check' | 'publish', Job>;
};
const step = (name: string): string =>
  Object.values(jobs)
    .flatMap(({ steps }) => steps)
    .find((each) => each.name === name)!.run!;

/** The identity token that GitHub gives the workflow. A private repository keeps npm from contacting Sigstore. */
const ID_TOKEN = `e30.${Buffer.from('{"repository_visibility":"private"}').toString('base64')}.signature`;

const uploads: { authorization: string | undefined; body: Promise<Upload> }[] = [];
/** Acts as npm's registry, and as GitHub's provider of identity tokens. */
const registry = createServer((request, response) => {
  const { url = '', method, headers } = request;
  if (url.startsWith('/id-token')) return void response.end(JSON.stringify({ value: ID_TOKEN }));
  if (url.endsWith('/oidc/token/exchange/package/nestlock') && headers.authorization === `Bearer ${ID_TOKEN}`)
    return void response.end('{"token":"short-lived"}');
  if (method !== 'PUT') return void response.writeHead(404).end('{}');
  uploads.push({ authorization: headers.authorization, body: json(request) as Promise<Upload> });
  request.on('end', () => response.end('{}'));
});
const address = (): string => `//127.0.0.1:${(registry.address() as AddressInfo).port}/`;

/** The oldest version of npm that supports trusted publishing. */
const NPM = 'npm@11.5.1';

let npmFolder: string;
let folder: string;
let checkout: string;

beforeAll(async () => {
  npmFolder = await cachedFolder(NPM, (made) => npm(['install', '--prefix', made, NPM], made));
  await once(registry.listen(0, '127.0.0.1'), 'listening');
});
afterAll(() => void registry.close());
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-publish-'));
  checkout = join(folder, 'checkout');
  await cp(await unpack(await pack()), checkout, { recursive: true });
  await cp(join(root, 'scripts'), join(checkout, 'scripts'), { recursive: true });
  uploads.length = 0;
});
afterEach(() => rm(folder, { recursive: true, force: true }));

/** Runs a script as GitHub does. The environment has none of the developer's npm settings, so npm reaches only the fake registry. */
function runScript(script: string, variables: Record<string, string> = {}) {
  const env = {
    PATH: `${join(npmFolder, 'node_modules/.bin')}:${process.env['PATH']}`,
    HOME: folder,
    npm_config_registry: `http:${address()}`,
    npm_config_update_notifier: 'false',
    GITHUB_SERVER_URL: 'https://git.example',
    GITHUB_REPOSITORY: 'owner/nestlock',
    ...variables,
  };
  return promisify(execFile)('bash', ['-e', '-c', script], { cwd: checkout, env });
}

it('publishes only after the release tests have passed', () => {
  expect(jobs.publish.needs).toBe('check');
  expect(jobs.check.steps.at(-1)!.run).toMatch(/\.ci\/run --all$/);
});

it("accepts only the tag of the package's version", async () => {
  const compare = (tag: string) => runScript(step('Compare the tag with the version'), { GITHUB_REF_NAME: tag });
  await compare(`v${version}`);
  await expect(compare('v0.0.1')).rejects.toMatchObject({ stderr: expect.stringContaining(`tag v${version},`) });
});

it('creates the package with an empty version, so that the version of the tag can follow', async () => {
  await writeFile(join(folder, '.npmrc'), `${address()}:_authToken=login\n`);
  await runScript('npm run create-package');
  expect(uploads.map(({ authorization }) => authorization)).toEqual(['Bearer login']);
  expect(await uploads[0]!.body).toMatchObject({ name: 'nestlock', 'dist-tags': { latest: '0.0.0' } });
});

it('uploads the package without a stored token or a warning, with its repository and a README that installs it by name', async () => {
  await runScript(step('Prepare the package'));
  // npm can create provenance only on GitHub's runners.
  expect(step('Publish')).toContain(' --provenance');
  const { stderr } = await runScript(step('Publish').replace(' --provenance', ''), {
    GITHUB_ACTIONS: 'true',
    ACTIONS_ID_TOKEN_REQUEST_URL: `http:${address()}id-token`,
    ACTIONS_ID_TOKEN_REQUEST_TOKEN: 'request',
  });
  expect(stderr).not.toContain('npm warn');

  expect(uploads.map(({ authorization }) => authorization)).toEqual(['Bearer short-lived']);
  const { versions, _attachments } = await uploads[0]!.body;
  expect(versions[version]).toMatchObject({
    repository: { url: 'git+https://git.example/owner/nestlock.git' },
    bin: { nestlock: 'dist/cli/main.js' },
  });
  await writeFile(join(folder, 'upload.tgz'), Object.values(_attachments)[0]!.data, 'base64');
  const { stdout: readme } = await runScript('tar -xzOf ../upload.tgz package/README.md');
  expect(readme).toContain('```sh\nnpm install nestlock\n```');
  expect(readme).toContain('## Quick start');
  expect(readme).not.toMatch(/not on npm|\.tgz/);

  // The workflow changes only the README, so the tutorial must link to its installation steps instead of repeating them.
  const { stdout: tutorial } = await runScript('tar -xzOf ../upload.tgz package/docs/getting-started.md');
  expect(readme).toContain('## Installation');
  expect(tutorial).toContain('(../README.md#installation)');
  expect(tutorial).not.toMatch(/not on npm|\.tgz/);
});

it('stops if the README does not mark its installation steps', async () => {
  await writeFile(join(checkout, 'README.md'), '# nestlock\n');
  await expect(runScript(step('Prepare the package'))).rejects.toMatchObject({
    stderr: expect.stringContaining('Add these markers'),
  });
});
