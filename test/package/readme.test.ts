// Follows the README and the tutorial in projects from the Nest CLI. Both pages use the same projects, which are slow to create.
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { IS_CI_RUN } from '../support/tier';
import { followQuickStart } from './quick-start';
import { type Manager, ReaderProject, readerVariables } from './reader-project';
import { followTutorial } from './tutorial';

let folder: string;
let variables: Record<string, string>;
/** Receives the telemetry of new Nest 12 projects, so that it is not sent to Nest's server. */
const collector = createServer((request, response) => request.resume().on('end', () => response.end('{}')));

beforeAll(async () => {
  await new Promise<void>((resolve) => collector.listen(0, '127.0.0.1', resolve));
  const { port } = collector.address() as AddressInfo;

  variables = { ...(await readerVariables()), OBSERVE_ENDPOINT: `http://127.0.0.1:${port}` };
  folder = await mkdtemp(join(tmpdir(), 'nestlock-readme-'));
});

afterAll(async () => {
  collector.close();
  await rm(folder, { recursive: true, force: true });
});

const projects: [nest: string, manager: Manager][] = [['12', 'pnpm']];
if (!IS_CI_RUN) projects.push(['11', 'npm']);

it.concurrent.each(projects)(
  'the README and the tutorial work in a new project of Nest %s with %s',
  async (nest, manager) => {
    const project = new ReaderProject(nest, manager, join(folder, `${manager}-${nest}`), variables);
    await project.create();

    try {
      await followQuickStart(project);
      await project.stopInstances();
      await followTutorial(project);
    } finally {
      await project.stopInstances();
    }
  },
);
