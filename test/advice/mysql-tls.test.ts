// Follows the message about a TLS parameter that the MySQL backend does not know.
import { mysqlBackend, type MysqlBackendOptions } from 'nestlock/mysql';
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from '../cli/command';
import { errorOf } from '../nest/support';
import { LONG_TIMEOUT_OPTIONS } from '../support/processes/backend-choice';
import { startMariaDb } from '../support/servers/mariadb';
import { createCertificate } from '../support/servers/certificate';
import { expectExclusion, open, printed, useServer } from './support';

const folder = mkdtempSync(join(tmpdir(), 'nestlock-tls-'));
const KEY = join(folder, 'key.pem');
const CERTIFICATE = join(folder, 'ca.pem');

/** Starts a server that accepts only TLS, with a self-signed certificate. */
async function startWithTls() {
  await createCertificate({ key: KEY, cert: CERTIFICATE, names: ['DNS:localhost', 'IP:127.0.0.1'] });
  chmodSync(folder, 0o755);
  chmodSync(KEY, 0o644); // the server may run as another user
  return startMariaDb({ conf: [`ssl-key=${KEY}`, `ssl-cert=${CERTIFICATE}`, 'require-secure-transport=ON'] });
}

const server = useServer(startWithTls);
afterAll(() => rmSync(folder, { recursive: true }));

function urlWith(name: string): URL {
  const url = new URL(server().url);
  url.searchParams.set(name, 'ca.pem');
  return url;
}

async function service(url: URL, options?: MysqlBackendOptions['options']) {
  return open(mysqlBackend({ url: url.href, options, ...LONG_TIMEOUT_OPTIONS }));
}

it.each(['sslcert', 'ssl-ca'])('the option "ssl" works once %s has left the URL', async (name) => {
  const url = urlWith(name);
  const options = { ssl: { ca: readFileSync(CERTIFICATE) } };
  const { message } = await errorOf(service(url));
  await expect(service(url, options)).rejects.toThrow(message);

  expect(message).toContain("in code, remove it and pass mysql2's option");
  url.searchParams.delete(printed(message, /asks for TLS with "(.+?)=/));

  await expectExclusion(await service(url, options), await service(url, options));
});

it.each([
  { remedy: /Replace that parameter with "(.+?)"/, env: {} },
  { remedy: /or with "(.+?)" to check/, env: { NODE_EXTRA_CA_CERTS: CERTIFICATE } },
])('the CLI locks with the printed parameter: $remedy', async ({ remedy, env }) => {
  const runWith = (url: string) => new Command(['run', 'seed', '--url', url, '--', 'echo', 'locked'], env).ended;
  const url = urlWith('sslcert').href;
  const { stderr } = await runWith(url);

  const parameter = printed(stderr, /asks for TLS with "(.+?)"/);
  const result = await runWith(url.replace(parameter, printed(stderr, remedy)));

  expect(result).toMatchObject({ code: 0, stdout: 'locked\n' });
});
