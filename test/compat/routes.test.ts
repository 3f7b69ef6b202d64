// Tests the files, Observables, failures and startup checks of locked routes on each version of Nest.
import { fork } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../package/npm';
import { childEnv } from '../support/processes/child-env';
import { reportOf } from '../support/processes/spawn';

it.each(['11.1.25', '11', '12'])(
  'on Nest %s, locked routes give the right answers with Express and Fastify',
  async (nest) => {
    const child = fork(join(__dirname, 'routes.fixture.ts'), [nest], {
      execArgv: ['--require', join(root, 'scripts/typescript.cjs')],
      env: childEnv(),
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });

    const expected = {
      rightFiles: 6,
      outlasting: ['route', 'service', 'guarded'],
      deliveries: 2,
      refusal: expect.stringMatching(/A pipe of RefusedRoutes.add .* RefusedRoutes.login would redirect/s),
    };
    expect(await reportOf(child)).toEqual({ express: expected, fastify: expected });
  },
);
