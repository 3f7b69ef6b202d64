import { unwrapResolverError } from '@apollo/server/errors';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { type INestApplication, Injectable } from '@nestjs/common';
import {
  Args,
  Field,
  GraphQLModule,
  ID,
  Mutation,
  ObjectType,
  Parent,
  Query,
  ResolveField,
  Resolver,
} from '@nestjs/graphql';
import { DistributedLock, LockConflictError, LockService, LockTimeoutError } from 'nestlock';
import { arrange, type Position, POSITIONS, serve, settle, until, withBackend } from './support';

@ObjectType()
class Event {
  @Field(() => ID)
  id!: string;

  @Field(() => String, { nullable: true })
  lockedBy?: string | undefined;
}

/** Records which resolver methods ran, and the maximum number of calls in the same critical section at once. */
@Injectable()
class Sections {
  readonly ran: string[] = [];
  most = 0;
  private readonly inside = new Map<string, number>();

  constructor(private readonly locks: LockService) {}

  async visit(section: string, name: string): Promise<string | undefined> {
    const now = (this.inside.get(section) ?? 0) + 1;
    this.inside.set(section, now);
    this.most = Math.max(this.most, now);
    this.ran.push(name);
    await settle();
    this.inside.set(section, this.inside.get(section)! - 1);
    return this.locks.current()?.keys.join();
  }
}

@Injectable()
class Carts {
  constructor(private readonly sections: Sections) {}

  @DistributedLock('cart:{req.user.id}')
  async fill() {
    return this.sections.visit('cart', 'fill');
  }
}

const byId = { type: () => ID };

/** Creates a resolver whose methods have the lock decorator at `position`. */
function resolverAt(position: Position) {
  const [queryUpper, queryLower] = arrange(
    position,
    DistributedLock('event:{id}', { waitTimeout: '1m' }),
    Query(() => Event, { name: 'event' }),
  );
  const [reserveUpper, reserveLower] = arrange(
    position,
    DistributedLock('event:{id}', { waitTimeout: '1m' }),
    Mutation(() => Event, { name: 'reserve' }),
  );
  const [busyUpper, busyLower] = arrange(
    position,
    DistributedLock('event:{id}', { waitTimeout: 0 }),
    Mutation(() => Event, { name: 'tryReserve' }),
  );
  const [skipUpper, skipLower] = arrange(
    position,
    DistributedLock('event:{id}', { onBusy: 'skip' }),
    Mutation(() => Event, { name: 'maybeReserve', nullable: true }),
  );
  const [answerUpper, answerLower] = arrange(
    position,
    DistributedLock('event:{id}', { waitTimeout: 0, onBusy: ({ keys }) => ({ id: '-', lockedBy: `busy: ${keys}` }) }),
    Mutation(() => Event, { name: 'answerReserve' }),
  );
  const [seatsUpper, seatsLower] = arrange(
    position,
    DistributedLock('seats:{event.id}', { waitTimeout: '1m' }),
    ResolveField(() => String, { name: 'seats' }),
  );
  const [mineUpper, mineLower] = arrange(
    position,
    DistributedLock('mine:{req.user.id}'),
    ResolveField(() => String, { name: 'mine' }),
  );
  const [ownUpper, ownLower] = arrange(
    position,
    DistributedLock('own:{req.user.id}:{req.headers.x-tenant}'),
    Mutation(() => String, { name: 'own' }),
  );

  @Resolver(() => Event)
  class EventResolver {
    constructor(
      private readonly sections: Sections,
      private readonly carts: Carts,
    ) {}

    @queryUpper
    @queryLower
    async event(@Args('id', byId) id: string): Promise<Event> {
      return { id, lockedBy: await this.sections.visit(id, 'event') };
    }

    @reserveUpper
    @reserveLower
    async reserve(@Args('id', byId) id: string): Promise<Event> {
      return { id, lockedBy: await this.sections.visit(id, 'reserve') };
    }

    @busyUpper
    @busyLower
    async tryReserve(@Args('id', byId) id: string): Promise<Event> {
      return { id, lockedBy: await this.sections.visit(id, 'tryReserve') };
    }

    @skipUpper
    @skipLower
    async maybeReserve(@Args('id', byId) id: string): Promise<Event | undefined> {
      return { id, lockedBy: await this.sections.visit(id, 'maybeReserve') };
    }

    @answerUpper
    @answerLower
    async answerReserve(@Args('id', byId) id: string): Promise<Event> {
      return { id, lockedBy: await this.sections.visit(id, 'answerReserve') };
    }

    @seatsUpper
    @seatsLower
    async seats(@Parent() event: Event) {
      return this.sections.visit(`seats of ${event.id}`, 'seats');
    }

    @mineUpper
    @mineLower
    async mine() {
      return this.sections.visit('mine', 'mine');
    }

    @ownUpper
    @ownLower
    async own() {
      return this.sections.visit('own', 'own');
    }

    @Query(() => Event)
    unlocked(): Event {
      return { id: '7' };
    }

    @Mutation(() => String)
    conflict(): string {
      throw new LockConflictError('k', { attempts: 1, message: 'No row of "secret_table"' });
    }

    @Mutation(() => String)
    async fill() {
      return this.carts.fill();
    }
  }
  return EventResolver;
}

interface Answer {
  readonly data?: unknown;
  readonly errors?: readonly { readonly message: string; readonly path?: readonly string[] }[];
}

/** Starts a GraphQL application with a middleware that sets `req.user`. */
async function serveEvents(position: Position = 'above', options: Partial<ApolloDriverConfig> = {}) {
  const { backend, locks } = withBackend();
  const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true, ...options });
  const { app, url } = await serve(
    { imports: [locks, graphql], providers: [Sections, Carts, resolverAt(position)] },
    { prepare: authenticate },
  );
  const ask = async (query: string, signal: AbortSignal | null = null): Promise<Answer> => {
    const headers = { 'content-type': 'application/json', 'x-user': 'ada', 'x-tenant': 'acme' };
    const body = JSON.stringify({ query });
    return (await (await fetch(`${url}/graphql`, { method: 'POST', headers, body, signal })).json()) as Answer;
  };
  return { backend, ask, sections: app.get(Sections) };
}

function authenticate(app: INestApplication): void {
  app.use((request: { user?: unknown; headers: Record<string, string> }, _: unknown, next: () => void) => {
    request.user = { id: request.headers['x-user'] };
    next();
  });
}

describe.each(POSITIONS)('with the lock decorator %s', (position) => {
  it('queries, mutations and fields stay in the schema, and are locked', async () => {
    const { ask } = await serveEvents(position);
    expect(await ask('{ event(id: 7) { id lockedBy seats } }')).toEqual({
      data: { event: { id: '7', lockedBy: 'event:7', seats: 'seats:7' } },
    });
    expect(await ask('mutation { reserve(id: 8) { lockedBy } }')).toEqual({
      data: { reserve: { lockedBy: 'event:8' } },
    });
  });

  it('resolvers with the same key run one at a time, in one request and in several', async () => {
    const { ask, sections } = await serveEvents(position);
    const answers = await Promise.all([
      ask('{ a: event(id: 7) { seats } b: event(id: 7) { seats } }'),
      ask('mutation { reserve(id: 7) { seats } }'),
      ask('mutation { reserve(id: 7) { seats } }'),
    ]);
    expect(answers.flatMap(({ errors = [] }) => errors)).toEqual([]);
    expect(sections.ran.sort()).toEqual(['event', 'event', 'reserve', 'reserve', ...Array(4).fill('seats')]);
    expect(sections.most).toBe(1);
  });

  it('{req.…} keys work in resolvers, and in services that they call', async () => {
    const { ask } = await serveEvents(position);
    expect(await ask('mutation { fill own }')).toEqual({ data: { fill: 'cart:ada', own: 'own:ada:acme' } });
  });

  it('{req.…} keys work in fields that have interceptors', async () => {
    const { ask } = await serveEvents(position, { fieldResolverEnhancers: ['interceptors'] });
    expect(await ask('{ event(id: 7) { mine } }')).toEqual({ data: { event: { mine: 'mine:ada' } } });
  });

  it('a busy lock is an error, or is answered as onBusy says', async () => {
    const { backend, ask, sections } = await serveEvents(position);
    await backend.holdElsewhere('event:7');
    const { data, errors } = await ask('mutation { tryReserve(id: 7) { id } }');
    expect(data).toBeNull();
    expect(errors).toEqual([
      expect.objectContaining({
        message: 'The resource is busy. Try again later.',
        extensions: expect.objectContaining({ code: 'LOCK_TIMEOUT' }) as object,
        path: ['tryReserve'],
      }),
    ]);
    expect(await ask('mutation { maybeReserve(id: 7) { id } answerReserve(id: 7) { lockedBy } }')).toEqual({
      data: { maybeReserve: null, answerReserve: { lockedBy: 'busy: event:7' } },
    });
    expect(sections.ran).toEqual([]);
  });
});

it('a {req.…} key in a field without interceptors is an error that says what to do', async () => {
  const { ask, sections } = await serveEvents();
  const { errors } = await ask('{ event(id: 7) { mine } }');
  expect(errors).toEqual([
    expect.objectContaining({ message: expect.stringContaining("fieldResolverEnhancers: ['interceptors']") as string }),
  ]);
  expect(sections.ran).toEqual(['event']);
});

it('if the store is down, all mutations fail, and none of them runs', async () => {
  const { backend, ask, sections } = await serveEvents('above', { includeStacktraceInErrorResponses: true });
  backend.goDown();
  for (const name of ['reserve', 'maybeReserve', 'answerReserve']) {
    const { errors } = await ask(`mutation { ${name}(id: 7) { id } }`);
    const message = 'The service is temporarily unavailable. Try again later.';
    const extensions = { code: 'LOCK_UNAVAILABLE', stacktrace: expect.any(Array) as unknown };
    expect(errors).toMatchObject([{ message, path: [name], extensions }]);
    expect(JSON.stringify(errors)).not.toContain('the test backend is down');
  }
  expect(sections.ran).toEqual([]);
});

it('a field resolver reports its lock error in the same way if it has filters', async () => {
  const { backend, ask } = await serveEvents('above', { fieldResolverEnhancers: ['filters', 'interceptors'] });
  backend.goDown();
  expect((await ask('{ unlocked { seats } }')).errors).toMatchObject([
    { path: ['unlocked', 'seats'], extensions: { code: 'LOCK_UNAVAILABLE' } },
  ]);
});

it('a conflict has its own code, and does not name the table', async () => {
  const { errors } = await (await serveEvents()).ask('mutation { conflict }');
  const message = 'The resource was changed meanwhile. Try again.';
  expect(errors).toMatchObject([{ message, extensions: { code: 'LOCK_CONFLICT' } }]);
  expect(JSON.stringify(errors)).not.toContain('secret_table');
});

it('formatError receives the class and the properties of the error, and the original error as its cause', async () => {
  const seen: unknown[] = [];
  const { backend, ask } = await serveEvents('above', {
    formatError: (formatted, error) => (seen.push(unwrapResolverError(error)), formatted),
  });
  await backend.holdElsewhere('event:7');
  await ask('mutation { tryReserve(id: 7) { id } }');
  expect(seen[0]).toBeInstanceOf(LockTimeoutError);
  expect(seen[0]).toMatchObject({
    ...{ name: 'LockTimeoutError', code: 'LOCK_TIMEOUT', key: 'event:7', status: 423 },
    cause: { message: expect.stringMatching(/^The lock is held by another/) as string },
  });
});

it('a client that disconnects while it waits leaves the queue', async () => {
  const { backend, ask, sections } = await serveEvents();
  await backend.holdElsewhere('event:7');
  const hangUp = new AbortController();
  const answer = ask('mutation { reserve(id: 7) { id } }', hangUp.signal);
  await until(() => backend.asked('event:7').length === 1);
  hangUp.abort();
  await expect(answer).rejects.toThrow();
  await until(() => backend.asked('event:7')[0]!.signal.aborted);
  expect(sections.ran).toEqual([]);
});

it('a duplicate of a resolver with "once" is null, or an error if its field is not nullable', async () => {
  @Resolver()
  class Payments {
    @Query(() => String, { nullable: true })
    @DistributedLock('optional', { once: '1h' })
    async optional(): Promise<string | undefined> {
      return 'paid';
    }

    @Mutation(() => String)
    @DistributedLock('required', { once: '1h' })
    async required(): Promise<string | undefined> {
      return 'paid';
    }
  }
  const graphql = GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true });
  const { url } = await serve({ imports: [withBackend().locks, graphql], providers: [Payments] });
  const askTwice = async (query: string): Promise<unknown> => {
    const request = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ query }),
    };
    await (await fetch(`${url}/graphql`, request)).json();
    return (await fetch(`${url}/graphql`, request)).json();
  };

  expect(await askTwice('{ optional }')).toEqual({ data: { optional: null } });
  expect(await askTwice('mutation { required }')).toMatchObject({
    errors: [{ message: expect.stringContaining('Cannot return null for non-nullable field') }],
  });
});
