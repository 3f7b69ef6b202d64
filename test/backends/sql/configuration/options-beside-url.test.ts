// `pg` prefers a URL to the options beside it, and `mysql2` prefers the options.
import { expectExclusion } from '../../../advice/support';
import { errorOf } from '../../../nest/support';
import { DATABASES, type Options } from '../databases';
import { type Fixture, useDatabase } from '../support';
import { urlWith } from './databases';

async function expectRefusal(at: Fixture, settings: Options): Promise<void> {
  const [name] = Object.keys(settings.options!);
  const { code, message } = await errorOf(at.service(settings));
  expect(code).toBe('LOCK_CONFIG');
  expect(message).toContain(`"options.${name}" differs from the value that the driver uses`);
  expect(message).toMatch(/To keep the locks where they are, remove the option\. .* Stop all instances/);
  expect(message).not.toContain('s3cret');
}

const otherUrl = ({ server }: Fixture): string => urlWith(server.url, { pathname: '/other', password: 's3cret' });

describe('pg', () => {
  const at = useDatabase(DATABASES[0]!);

  it.each<[string, () => Options]>([
    ['another host', () => ({ options: { host: 'db.invalid' } })],
    ['another port', () => ({ options: { port: 1 } })],
    ['another database', () => ({ options: { database: 'other' } })],
    [
      'a database that the URL omits',
      () => ({ url: urlWith(at().server.url, { pathname: '' }), options: { database: 'other' } }),
    ],
    ['another connectionString', () => ({ options: { connectionString: otherUrl(at()) } })],
  ])('%s is refused', (_, settings) => expectRefusal(at(), settings()));

  it.each<[string, () => object]>([
    ['the values of the URL', () => ({ host: at().server.host, port: at().server.port, database: 'postgres' })],
    ['the port as a string', () => ({ port: String(at().server.port) })],
    ['the same connectionString', () => ({ connectionString: at().server.url })],
    ['unset values', () => ({ host: undefined, port: NaN, database: '', connectionString: null })],
  ])('accepts %s', async (_, options) => {
    await expectExclusion(await at().service({ options: options() }), await at().service());
  });
});

describe('mysql2', () => {
  const at = useDatabase(DATABASES[1]!);

  it('another uri is refused', () => expectRefusal(at(), { options: { uri: otherUrl(at()) } }));

  it.each<[string, () => Options]>([
    ['the same uri', () => ({ options: { uri: at().server.url } })],
    ['unset values', () => ({ options: { uri: undefined, host: undefined, database: undefined } })],
    [
      'a database that replaces that of the URL',
      () => ({ url: urlWith(at().server.url, { pathname: '/other' }), options: { database: 'test' } }),
    ],
  ])('accepts %s', async (_, settings) => {
    await expectExclusion(await at().service(settings()), await at().service());
  });
});
