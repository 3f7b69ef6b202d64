import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { SCRIPT } from '../../../../lib/backends/redis/script';
import { lockBackendCases } from '../../../../lib/testing';
import { ALL_CAPABILITIES } from '../../memory/harness';
import { expectNothingLeft, runCaseOn, type RedisDeployment } from '../conformance/harness';
import { type RedisServer, startRedis } from '../../../support/servers/redis';
import { RIGHTS } from './acl-commands';
import { essentials } from '../../../support/conformance/case-samples';

const sorted = (commands: Iterable<string>): string[] => [...new Set(commands)].sort();

test('the documentation lists exactly the commands that are used, all of which existing users have', () => {
  const docs = readFileSync(join(__dirname, '../../../../docs/backends/redis.md'), 'utf8');
  const [line] = /(?<=^ACL SETUSER locks ).*$/m.exec(docs)!;
  const inScript = [...SCRIPT.matchAll(/\bp?call\('(\w+)'/g)].map(([, command]) => `+${command!.toLowerCase()}`);
  const used = sorted([...inScript, '+evalsha', '+eval', '+info', '+publish', '+subscribe', '+wait']);
  expect(sorted(line.match(/\+\w+/g)!)).toEqual(used);
  expect(RIGHTS.split(' ')).toEqual(expect.arrayContaining(used));
});

describe('a user with the documented rights', () => {
  let server: RedisServer;
  const place = (): RedisDeployment => ({
    nodes: [server],
    reach(at) {
      const { host, port } = at(server);
      return { url: `redis://locks:pw@${host}:${port}` };
    },
  });

  beforeAll(async () => {
    // The user also gets `~*`, because the conformance cases use other key prefixes, and `+scan`, because one case calls `list()`.
    server = await startRedis({ conf: [`user locks on >pw ~* &nestlock:wake:* ${RIGHTS} +scan`] });
  });
  afterAll(() => server?.stop());

  for (const { name, run } of essentials(lockBackendCases(ALL_CAPABILITIES)))
    test.concurrent(name, () => runCaseOn(place(), run));
  test('no key and no connection is left', () => expectNothingLeft(place()));
});
