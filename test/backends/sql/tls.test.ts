import { chmodSync, chownSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockService } from '../../../lib/core/lock-service';
import { IS_MYSQL, MYSQL_PRODUCT } from '../../support/servers/mariadb';
import { createCertificate } from '../../support/servers/certificate';
import { unprivilegedUser } from '../../support/servers/unprivileged-user';
import { DATABASES, type SqlServer } from './databases';

const folder = mkdtempSync(join(tmpdir(), 'nestlock-tls-'));
/** A pg_hba.conf that accepts only TLS connections. */
const ONLY_TLS = join(folder, 'pg_hba.conf');

/** The configuration lines of a server without TLS, and of a server that requires TLS. */
const CONF: Readonly<Record<string, (key: string, cert: string) => readonly [string[], string[]]>> = {
  PostgreSQL: (key, cert) => [
    ['ssl = off'],
    ['ssl = on', `ssl_key_file = '${key}'`, `ssl_cert_file = '${cert}'`, `hba_file = '${ONLY_TLS}'`],
  ],
  [MYSQL_PRODUCT]: (key, cert) => [
    [IS_MYSQL ? 'tls-version=' : 'skip-ssl'],
    [`ssl-key=${key}`, `ssl-cert=${cert}`, 'require-secure-transport=ON'],
  ],
};

beforeAll(() => {
  chmodSync(folder, 0o755);
  writeFileSync(ONLY_TLS, 'hostssl all all all scram-sha-256\n');
});
afterAll(() => rmSync(folder, { recursive: true }));

describe.each(DATABASES)('$name', (database) => {
  const [key, cert] = ['key', 'cert'].map((name) => join(folder, `${database.name}-${name}.pem`)) as [string, string];
  const servers: SqlServer[] = [];

  beforeAll(async () => {
    await createCertificate({ key, cert, names: ['DNS:localhost', 'IP:127.0.0.1'] });
    const user = unprivilegedUser(database.name === 'PostgreSQL' ? 'postgres' : 'nobody');
    if (user) chownSync(key, user.uid, user.gid);
    for (const conf of CONF[database.name]!(key, cert)) servers.push(await database.start({ conf }));
  });
  afterAll(() => Promise.all(servers.map((server) => server.stop())));

  async function boot(server: Pick<SqlServer, 'url'>, ssl?: object): Promise<string> {
    const warnings: string[] = [];
    const backend = database.backend({
      url: server.url,
      commandTimeout: '20s',
      ...(ssl && { options: { ssl } }),
    } as never);
    const locks = new LockService({ backend, warn: (text) => warnings.push(text) });
    try {
      await locks.open();
      return warnings[0] ?? (await locks.run('k', () => 'locked'));
    } catch (error) {
      return (error as Error).message;
    } finally {
      await locks.close();
    }
  }

  it('locks with the advice for a private CA, if the URL asks for TLS', async () => {
    const server = servers[1]!;
    const url = new URL(server.url);
    url.searchParams.set('sslmode', 'verify-full');
    const ssl = { ca: readFileSync(cert) };

    const message = await boot({ url: url.href });
    expect(message).toMatch(/pass its CA certificate .* with PostgreSQL remove "sslmode"/);

    if (database.name === 'PostgreSQL') {
      expect(await boot({ url: url.href }, ssl)).toBe(message);
      url.searchParams.delete('sslmode');
    }
    expect(await boot({ url: url.href }, ssl)).toBe('locked');
  });

  it('locks over TLS, and says what to set otherwise', async () => {
    const [without, having] = servers as [SqlServer, SqlServer];
    expect(await boot(having, { ca: readFileSync(cert) })).toBe('locked');
    expect(await boot(having, {})).toMatch(/certificate.* pass its CA certificate as "ca"/);
    expect(await boot(having)).toMatch(/requires TLS(:|,) add "sslmode=require" .* in code, set "ssl"/);
    expect(await boot(without, {})).toMatch(/does not use TLS \(SSL\) on this port/);
    // Closes the service during the TLS handshake, where an unhandled error would crash the process.
    for (let i = 0; i < 60; i++) {
      const locks = new LockService({
        backend: database.backend({ url: having.url, commandTimeout: '20s', options: { ssl: {} } } as never),
        warn: () => {},
      });
      void locks.open();
      await sleep(i % 5);
      await locks.close();
    }
  });
});
