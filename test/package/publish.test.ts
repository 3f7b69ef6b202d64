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
import { root } from './npm';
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

const uploads: { authorization: string | undefined; body: Promise<Upload> }[] = [];
const registry = createServer((request, response) => {
  if (request.method !== 'PUT') return void response.writeHead(404).end('{}');
  uploads.push({ authorization: request.headers.authorization, body: json(request) as Promise<Upload> });
  request.on('end', () => response.end('{}'));
});

let folder: string;
let checkout: string;

beforeAll(() => once(registry.listen(0, '127.0.0.1'), 'listening'));
afterAll(() => void registry.close());
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'nestlock-publish-'));
  checkout = join(folder, 'checkout');
  await cp(await unpack(await pack()), checkout, { recursive: true });
  await cp(join(root, 'scripts/published-readme.mjs'), join(checkout, 'scripts/published-readme.mjs'));
});
afterEach(() => rm(folder, { recursive: true, force: true }));

/** Runs a script as GitHub does. The environment has none of the developer's npm settings, so npm reaches only the fake registry. */
function runScript(script: string, variables: Record<string, string> = {}) {
  const env = {
    PATH: process.env['PATH'],
    HOME: folder,
    npm_config_registry: `http://127.0.0.1:${(registry.address() as AddressInfo).port}/`,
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

it('uploads the package without a warning, with its repository and a README that installs it by name', async () => {
  await runScript(step('Prepare the package'));
  // npm can create provenance only on GitHub's runners.
  expect(step('Publish')).toContain(' --provenance');
  const { stderr } = await runScript(step('Publish').replace(' --provenance', ''), { NPM_TOKEN: 'token' });
  expect(stderr).not.toContain('npm warn');

  expect(uploads.map(({ authorization }) => authorization)).toEqual(['Bearer token']);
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
});

it('stops if the README does not mark its installation steps', async () => {
  await writeFile(join(checkout, 'README.md'), '# nestlock\n');
  await expect(runScript(step('Prepare the package'))).rejects.toMatchObject({
    stderr: expect.stringContaining('Add these markers'),
  });
});
