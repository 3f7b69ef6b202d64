import { once } from 'node:events';
import { Injectable, type OnApplicationBootstrap, type OnModuleDestroy, type Provider, Scope } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Leader, LockModule, LockService, type Lock, memoryBackend } from 'nestlock';
import { EMPTY } from 'rxjs';
import { boot, errorOf, log, moduleOf, settle, withBackend } from './support';
import { until } from '../support/servers/until';

@Injectable()
class Relay {
  readonly notes: string[] = [];

  @Leader('relay')
  async relay({ signal }: Lock) {
    this.notes.push('leads');
    await new Promise((resolve) => signal.addEventListener('abort', resolve));
    this.notes.push('ends');
  }
}

/** Overrides the `@Leader` method without repeating the decorator. The override still runs as the leader. */
@Injectable()
class LoudRelay extends Relay {
  override async relay(lock: Lock) {
    this.notes.push('LOUD');
    await super.relay(lock);
  }
}

it('@Leader runs its method in one application at a time, from its start to its end', async () => {
  const backend = memoryBackend();
  const modules = { imports: [LockModule.forRoot({ backend })], providers: [Relay] };
  const first = await boot(modules);
  const second = await boot({ ...modules, imports: [LockModule.forRoot({ backend })] });
  const notes = [first, second].map((app) => app.get(Relay).notes);
  await until('a leader', () => notes[0]!.length > 0);
  await first.close();
  await until('the next leader', () => notes[1]!.length > 0);
  expect(notes).toEqual([['leads', 'ends'], ['leads']]);
  await second.close();
  expect(notes[1]).toEqual(['leads', 'ends']);
});

it('@Leader runs an override of its method, and uses the set-up that its options name', async () => {
  class Ledger {
    readonly tokens: bigint[] = [];
    @Leader('ledger', { instance: 'ledger', ttl: '5s' })
    lead(lock: Lock) {
      this.tokens.push(lock.fencingToken);
    }
  }
  const app = await boot({
    imports: [
      LockModule.forRoot({ backend: memoryBackend() }),
      LockModule.forRoot({ instance: 'ledger', backend: memoryBackend() }),
    ],
    providers: [LoudRelay, Ledger],
  });
  await until('both leaders', () => app.get(LoudRelay).notes.length > 1 && app.get(Ledger).tokens.length > 0);
  expect(app.get(LoudRelay).notes).toEqual(['LOUD', 'leads']);
  await app.close();
});

it('@Leader starts its work after all modules have started, and aborts it before any of them ends', async () => {
  const notes: string[] = [];
  @Injectable()
  class Database implements OnApplicationBootstrap, OnModuleDestroy {
    async onApplicationBootstrap() {
      await settle();
      notes.push('database starts');
    }
    onModuleDestroy() {
      notes.push('database ends');
    }
  }
  @Injectable()
  class Waits implements OnModuleDestroy {
    private work?: Promise<unknown>;
    @Leader('waits')
    async run({ signal }: Lock) {
      notes.push('work starts');
      await (this.work = once(signal, 'abort'));
      notes.push('work ends');
    }
    async onModuleDestroy() {
      await this.work;
    }
  }
  const databases = moduleOf({ providers: [Database] });
  const feature = moduleOf({ imports: [databases], providers: [Waits] });
  const app = await boot({ imports: [LockModule.forRoot({ backend: memoryBackend() }), feature] });
  await until('the leader', () => notes.includes('work starts'));
  await app.close();
  expect(notes).toEqual(['database starts', 'work starts', 'work ends', 'database ends']);
});

it('@Leader starts after, and ends before, providers of the root module that have dependencies', async () => {
  const seen: string[][] = [];
  @Injectable()
  class Dependent {
    constructor(private readonly relay: Relay) {}
    async onApplicationBootstrap() {
      await settle();
      seen.push([...this.relay.notes]);
    }
    async onModuleDestroy() {
      await this.onApplicationBootstrap();
    }
  }
  const app = await boot({
    imports: [LockModule.forRoot({ backend: memoryBackend() })],
    providers: [Relay, Dependent],
  });
  await until('the leader', () => app.get(Relay).notes.length > 0);
  await app.close();
  expect(seen).toEqual([[], ['leads', 'ends']]);
});

it('@Leader does not run its method in a test that holds the lock', async () => {
  const { backend, locks } = withBackend();
  await backend.holdElsewhere('relay');
  const app = await boot({ imports: [locks], providers: [Relay] });
  await until('the claim', () => backend.asked('relay').length > 0);
  await app.close();
  expect(app.get(Relay).notes).toEqual([]);
});

it('@Leader refuses static methods, providers that are not singletons, and two methods with one key', async () => {
  class Base {
    @Leader('base')
    run() {}
  }
  class Derived extends Base {}
  const bootWith = (...providers: Provider[]) =>
    errorOf(boot({ imports: [LockModule.forRoot({ backend: memoryBackend() })], providers }));
  for (const scope of [Scope.REQUEST, Scope.TRANSIENT]) {
    const error = await bootWith({ provide: Base, useClass: Base, scope });
    expect(error).toMatchObject({ message: expect.stringMatching(/^@Leader cannot run Base.run: /) as string });
  }
  expect(await bootWith(Base, Derived)).toMatchObject({
    message: expect.stringMatching(/^Base.run and Derived.run have the same key "base"/) as string,
  });
  expect(() => Leader('k')(Base, 'create', { value: () => undefined })).toThrow(
    /Base.create is static; @Leader is for/,
  );
});

it('@Leader refuses to decorate a method twice', () => {
  const define = () => {
    class Twice {
      @Leader('upper')
      @Leader('lower')
      run() {}
    }
    return Twice;
  };
  expect(define).toThrow('Twice.run has @Leader twice. Remove the lower one');
});

it('@Leader may decorate an override of a leader again, and only the new key counts', async () => {
  class Moved extends Relay {
    @Leader('moved')
    override relay(lock: Lock) {
      return super.relay(lock);
    }
  }
  const { backend, locks } = withBackend();
  const app = await boot({ imports: [locks], providers: [Moved] });
  await until('the leader', () => app.get(Moved).notes.length > 0);
  expect(backend.asked('moved')).toHaveLength(1);
  expect(backend.asked('relay')).toEqual([]);
});

it('@Leader starts no election if the boot is refused', async () => {
  class Other {
    @Leader('relay')
    run() {}
  }
  const { backend, locks } = withBackend();
  await expect(boot({ imports: [locks], providers: [Relay, Other] })).rejects.toThrow('have the same key "relay"');
  await settle();
  expect(backend.asked('relay')).toEqual([]);
});

it('@Leader warns of a method that returns an Observable, and works with a mock without lead()', async () => {
  class Streams {
    @Leader('streams')
    run() {
      return EMPTY;
    }
  }
  const metadata = { imports: [LockModule.forRoot({ backend: memoryBackend() })], providers: [Streams] };
  await boot(metadata);
  await until('the warning', () => log.warnings.length > 0);
  expect(log.warnings[0]).toMatch(/The work of the leader failed for "streams".*Streams.run returned an Observable/);
  const mocked = Test.createTestingModule(metadata).overrideProvider(LockService).useValue({ run: jest.fn() });
  const module = await mocked.compile();
  await module.init();
  await module.close();
});

it('@Leader refuses invalid keys and options, and applications without LockModule', async () => {
  expect(() => Leader('')).toThrow(/Expected "key"/);
  expect(() => Leader('k', { ttl: 'soon' })).toThrow(/Expected "ttl"/);
  for (const options of [null, 5_000])
    expect(() => Leader('k', options as never)).toThrow(/Expected the options of @Leader to be an object, got /);
  expect(await errorOf(boot({ providers: [Relay] }))).toMatchObject({
    message: expect.stringContaining('import LockModule.forRoot() in the root module') as string,
  });
});
