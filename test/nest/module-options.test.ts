import {
  InjectLockService,
  LockConfigError,
  LockModule,
  LockService,
  getLockBackendToken,
  memoryBackend,
} from 'nestlock';
import { Pool } from 'pg';
import { SpyBackend, boot, errorOf, thrownBy } from './support';

const forRoot = (options: object) => () => LockModule.forRoot(options as never);

describe('forRoot refuses', () => {
  it.each<[object, string]>([
    [
      { ttl: '5 parsecs' },
      'Expected "ttl" to be a duration of at least 100 ms, such as "30s" or "5m", got "5 parsecs"',
    ],
    [{ ttl: 99 }, 'Expected "ttl" to be a duration of at least 100 ms, with a unit, such as "30s" or "5m", got 99'],
    [{ ttl: Infinity }, 'Expected "ttl" to be a duration of at most 24 days, got Infinity'],
    [{ ttl: '' }, 'Expected "ttl" to be a duration of at least 100 ms, such as "30s" or "5m", got ""'],
    [{ ttl: null }, 'Expected "ttl" to be a duration of at least 100 ms, such as "30s" or "5m", got null'],
    [{ ttl: NaN }, 'Expected "ttl" to be a duration of at least 100 ms, such as "30s" or "5m", got NaN'],
    [{ ttl: {} }, 'Expected "ttl" to be a duration of at least 100 ms, such as "30s" or "5m", got an object'],
    [{ waitTimeout: -1 }, 'Expected "waitTimeout" to be a duration of at least 0 ms, such as "30s" or "5m", got -1'],
    [
      { waitTimeout: true },
      'Expected "waitTimeout" to be a duration of at least 0 ms, such as "30s" or "5m", got true',
    ],
    [
      { shutdownTimeout: '-1s' },
      'Expected "shutdownTimeout" to be a duration of at least 0 ms, such as "30s" or "5m", got "-1s"',
    ],
    [{ prefix: 5 }, 'Expected "prefix" to be a string of at most 256 characters, got 5'],
    [{ prefix: 'x'.repeat(257) }, 'Expected "prefix" to be a string of at most 256 characters, got "xxx'],
    [{ maxLocalHandoffs: -1 }, 'Expected "maxLocalHandoffs" to be an integer from 0 to 1000, got -1'],
    [{ maxLocalHandoffs: 1.5 }, 'Expected "maxLocalHandoffs" to be an integer from 0 to 1000, got 1.5'],
    [{ maxLocalHandoffs: 1_001 }, 'Expected "maxLocalHandoffs" to be an integer from 0 to 1000, got 1001'],
    [{ exceptionFilter: 'yes' }, 'Expected "exceptionFilter" to be true, false or { busyStatus }, got "yes"'],
    [{ exceptionFilter: null }, 'Expected "exceptionFilter" to be true, false or { busyStatus }, got null'],
    [{ exceptionFilter: { busyStatus: 200 } }, 'Expected "busyStatus" to be an integer from 400 to 599, got 200'],
    [{ exceptionFilter: { status: 409 } }, 'Unknown option "status" of exceptionFilter.'],
    [{ instance: '' }, 'Expected "instance" to be a non-empty string, got ""'],
    [{ instance: 5 }, 'Expected "instance" to be a non-empty string, got 5'],
    [{ isGlobal: 'no' }, 'Expected "isGlobal" to be true or false, not a string, got "no"'],
    [{ waitTimeout: '300' }, 'Write "300ms" for milliseconds, or "300s" for seconds.'],
    [{ waitTimeOut: 1 }, 'Unknown option "waitTimeOut" of LockModule.forRoot(). Did you mean "waitTimeout"?'],
    [{ backend: memoryBackend(), port: 3000 }, 'Unknown option "port" of LockModule.forRoot().'],
    [{ name: 'ledger' }, 'Did you mean "instance"?'],
    [{ Backend: memoryBackend() }, 'Did you mean "backend"?'],
    [{ busyStatus: 409 }, 'Unknown option "busyStatus" of LockModule.forRoot().'],
    [
      { useFactory: () => ({}) },
      'Unknown option "useFactory" of LockModule.forRoot(). It is an option of LockModule.forRootAsync().',
    ],
    [Promise.resolve({ ttl: '5s' }), 'to be an object, got an instance of Promise'],
    [memoryBackend(), 'LockModule.forRoot() expects an object with a backend: { backend: … }.'],
  ])('%p: %s', (options, message) => {
    const error = thrownBy(forRoot(options));
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain(message);
  });

  it.each([null, 5, 'text', [], () => ({})])('%p instead of options', (options) => {
    const error = thrownBy(forRoot(options as never));
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain('Expected the options of LockModule.forRoot() to be an object, got ');
  });
});

describe('a missing backend', () => {
  function expectAdvice(error: Error): void {
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain('Expected "backend" to be a LockBackend, got undefined.');
    expect(error.message).toContain('redisBackend("redis://…"), from "nestlock/redis"');
    expect(error.message).toContain('Only for a single process, pass memoryBackend().');
    expect(error.message).toContain('In a test, import LockTestingModule.forRoot() instead.');
  }

  it.each([undefined, {}, { ttl: '5s' }, { backend: undefined }, { instance: 'ledger' }])(
    'is refused by forRoot(%p)',
    (options) => {
      expectAdvice(thrownBy(() => LockModule.forRoot(options as never)));
    },
  );

  it.each([{}, { backend: undefined }])('fails the boot if a factory returns %p', async (options) => {
    class Factory {
      createLockOptions() {
        return options as never;
      }
    }
    for (const factory of [{ useFactory: () => options as never }, { useClass: Factory }]) {
      expectAdvice(await errorOf(boot({ imports: [LockModule.forRootAsync(factory)] })));
    }
  });
});

it('forRoot accepts a promise of a backend', async () => {
  const backend = new SpyBackend();
  await boot({ imports: [LockModule.forRoot({ backend: Promise.resolve(backend) as never })] });
  expect(backend.opened).toBe(1);
});

it.each([
  ['forRoot', { backend: memoryBackend() }],
  ['forRootAsync', { useFactory: () => ({ backend: memoryBackend() }) }],
] as const)('%s refuses a second argument, unless it is undefined', (name, options) => {
  const callWith = (second: unknown): unknown => Reflect.apply(LockModule[name], LockModule, [options, second]);

  const error = thrownBy(() => callWith({ prefix: 'shop:' }));
  expect(error).toBeInstanceOf(LockConfigError);
  expect(error.message).toContain(`Expected LockModule.${name}() to have one argument, got 2.`);
  expect(error.message).toContain('applying them can move the locks');
  expect(() => callWith(undefined)).not.toThrow();
});

it.each<[unknown, string]>([
  [null, 'redisBackend(url), got null.'],
  ['redis://:s3cret@cache', 'redisBackend("redis://…"), from "nestlock/redis", got "redis://…".'],
  ['mysql', 'mysqlBackend("mysql://…"), from "nestlock/mysql", got "mysql".'],
  [new Pool(), 'postgresBackend("postgres://…"), from "nestlock/postgres", got an instance of BoundPool.'],
  [memoryBackend, 'redisBackend(url), got function memoryBackend. Call it.'],
])('an invalid backend is refused, by forRoot at once and from a factory at boot: %p', async (backend, end) => {
  const fromFactory = LockModule.forRootAsync({ useFactory: () => ({ backend }) as never });
  for (const error of [thrownBy(forRoot({ backend })), await errorOf(boot({ imports: [fromFactory] }))]) {
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain(`Expected "backend" to be a LockBackend, such as ${end}`);
  }
});

it.each<[object, string]>([
  [
    { url: 'redis://:s3cret@cache' },
    'no option "url". Write backend: redisBackend("redis://…"), from "nestlock/redis".',
  ],
  [{ connection: { host: 'cache' } }, 'no option "connection". Write backend: redisBackend("redis://…")'],
  [{ type: 'postgres', url: 'x' }, 'no option "type". Write backend: postgresBackend("postgres://…")'],
  [{ redis: {} }, 'no option "redis". Write backend: redisBackend("redis://…")'],
  [
    'redis://:s3cret@cache' as never,
    'expects an object with a backend: redisBackend("redis://…"), from "nestlock/redis".',
  ],
])('the options of other modules are refused, with what to write: %p', async (options, message) => {
  const fromFactory = LockModule.forRootAsync({ useFactory: () => options as never });
  for (const error of [thrownBy(forRoot(options)), await errorOf(boot({ imports: [fromFactory] }))]) {
    expect(error).toBeInstanceOf(LockConfigError);
    expect(error.message).toContain(message);
    expect(error.message).not.toContain('s3cret');
  }
});

it.each<[object, string]>([
  [{ useFactory: Promise.resolve({}) }, 'Expected "useFactory" to be a function, got an instance of Promise'],
  [{ useClass: {} }, 'Expected "useClass" to be a class, got an object'],
])('forRootAsync refuses %p', (options, message) => {
  expect(thrownBy(() => LockModule.forRootAsync(options)).message).toContain(message);
});

it.each<[unknown, string]>([
  [undefined, 'Expected the options of LockService to be an object, got undefined'],
  [memoryBackend(), 'LockService expects an object with a backend: { backend: … }.'],
  [{ url: 'redis://:s3cret@cache' }, 'LockService has no option "url". Write backend: redisBackend("redis://…")'],
  [{ backend: memoryBackend(), warn: true }, 'Expected "warn" to be a function, got true'],
])('new LockService(%p) is refused', (init, message) => {
  expect(thrownBy(() => new LockService(init as never)).message).toContain(message);
});

it.each([{ instance: 'ledger' }, null, ''])('no set-up has the name %p', (instance) => {
  expect(() => InjectLockService(instance as never)).toThrow(/Expected "instance" to be a non-empty string/);
  expect(() => getLockBackendToken(instance as never)).toThrow(LockConfigError);
});

it('forRootAsync refuses unknown options', () => {
  const error = thrownBy(() => LockModule.forRootAsync({ useFactory: () => ({}), ttl: 5 } as never));
  expect(error.message).toContain('Unknown option "ttl" of LockModule.forRootAsync().');
});

it('claims have the prefix, the ttl and the hand-offs that forRoot sets', async () => {
  const backend = new SpyBackend();
  const app = await boot({
    imports: [
      LockModule.forRoot({
        backend,
        prefix: 'p:',
        ttl: '5m',
        waitTimeout: Infinity,
        maxLocalHandoffs: 0,
        shutdownTimeout: 0,
      }),
    ],
  });
  await app.get(LockService).run('k', () => undefined);
  expect(backend.claims[0]).toMatchObject({ key: 'p:k', ttl: 300_000, fences: 1 });
});

it('all options of forRoot but the backend may be undefined', async () => {
  const backend = new SpyBackend();
  await boot({
    imports: [LockModule.forRoot({ backend, ttl: undefined, prefix: undefined, exceptionFilter: undefined })],
  });
  expect(backend.opened).toBe(1);
});

it('a factory that returns a name is told where the name belongs', async () => {
  const imports = [LockModule.forRootAsync({ useFactory: () => ({ name: 'ledger' }) as never })];
  expect((await errorOf(boot({ imports }))).message).toContain('pass "instance" next to the factory');
});
