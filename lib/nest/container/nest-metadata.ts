// The undocumented metadata that Nest's decorators set.
// The keys are copied, because nestlock does not import the optional Nest packages.
import 'reflect-metadata';

export const NEST_METADATA = {
  parameterTypes: 'design:paramtypes', // the declared types of a constructor's parameters, on the class
  injected: 'self:paramtypes', // @Inject on constructor parameters, on the class
  injectedProperties: 'self:properties_metadata', // @Inject on properties, on the class
  interceptors: '__interceptors__', // @UseInterceptors
  route: 'path', // @Get, @Post …
  sse: '__sse__', // @Sse
  redirect: '__redirect__', // @Redirect
  render: '__renderTemplate__', // @Render
  parameters: '__routeArguments__', // @Body, @Res …, on the class
  passthrough: '__responsePassthrough__', // @Res({ passthrough: true }), on the class
  resolver: 'graphql:resolver_type', // @Query, @Mutation …
  patterns: 'microservices:pattern', // @MessagePattern, @EventPattern, @GrpcMethod …
  handlerType: 'microservices:handler_type', // 2 for @EventPattern
  schedulerType: 'SCHEDULER_TYPE', // 1 for @Cron, 2 for @Timeout, 3 for @Interval
  cron: 'SCHEDULE_CRON_OPTIONS',
  interval: 'SCHEDULE_INTERVAL_OPTIONS',
  eventListener: 'EVENT_LISTENER_METADATA', // @OnEvent
  workerEvent: 'bullmq:worker_events_metadata', // @OnWorkerEvent
  queueEvent: 'bull:module_on_queue_event', // @OnQueueProgress …
  eventsHandler: '__eventsHandler__', // @EventsHandler of CQRS, on the class
} as const;

type Name = keyof typeof NEST_METADATA;

export const metadataOf = (target: object, name: Name): unknown => Reflect.getMetadata(NEST_METADATA[name], target);

/** Checks whether the method or class has any of this metadata. */
export function hasMetadata(target: unknown, ...names: Name[]): boolean {
  return typeof target === 'function' && names.some((name) => Reflect.hasMetadata(NEST_METADATA[name], target));
}

/** Returns the tokens that Nest injects into a class, through its constructor and its properties. */
export function injectedTokensOf(type: object): unknown[] {
  const tokens = [...((metadataOf(type, 'parameterTypes') ?? []) as unknown[])];
  const parameters = (metadataOf(type, 'injected') ?? []) as { index: number; param: unknown }[];
  for (const { index, param } of parameters) tokens[index] = param;

  const properties = (metadataOf(type, 'injectedProperties') ?? []) as { type: unknown }[];
  return [...tokens, ...properties.map((property) => property.type)];
}

/** Returns the interceptors of a method or class, outermost first. Each is a class or an instance. */
export function interceptorsOf(owner: object): readonly unknown[] {
  return (metadataOf(owner, 'interceptors') as unknown[] | undefined) ?? [];
}

export function setInterceptorsOf(owner: object, interceptors: readonly unknown[]): void {
  Reflect.defineMetadata(NEST_METADATA.interceptors, interceptors, owner);
}

/** A method of a controller. */
export interface Route {
  /** The prototype that has the method. */
  readonly target: object;
  readonly property: string | symbol;
}

/** A parameter of a handler that has a decorator such as `@Param('id', ParseIntPipe)`. */
export interface RouteParameter {
  /** `'path'` for `@Param`, and `'response'` for `@Res` and `@Next`. */
  readonly kind: 'path' | 'response' | undefined;
  readonly index: number;
  /** The first argument of the decorator, such as `'id'`. */
  readonly data: unknown;
  readonly pipes: readonly unknown[];
}

/** The keys of the metadata `parameters` have the form "<kind>:<position>". */
const PARAMETER_KINDS: Record<string, RouteParameter['kind']> = { 1: 'response', 2: 'response', 5: 'path' };

export function routeParametersOf({ target, property }: Route): RouteParameter[] {
  const metadata: unknown = Reflect.getMetadata(NEST_METADATA.parameters, target.constructor, property);
  const entries = Object.entries((metadata ?? {}) as Record<string, Partial<RouteParameter>>);

  return entries.map(([key, { index, data, pipes = [] }]) => {
    const kind = PARAMETER_KINDS[key.split(':')[0]!];
    return { kind, index: index!, data, pipes };
  });
}

/** Caches the results of `writesResponse`, since metadata lookups are slow. */
const writers = new WeakMap<Route, boolean>();

/** Checks whether Nest leaves the response to the route, because of `@Res()` or `@Next()` without `passthrough`. */
export function writesResponse(route: Route): boolean {
  return writers.getOrInsertComputed(route, ({ target, property }) => {
    const receivesResponse = routeParametersOf(route).some(({ kind }) => kind === 'response');
    const isPassthrough = Reflect.getMetadata(NEST_METADATA.passthrough, target.constructor, property) === true;
    const isAnsweredByNest = hasMetadata(Reflect.get(target, property), 'redirect', 'render', 'sse');
    return receivesResponse && !isPassthrough && !isAnsweredByNest;
  });
}

/** Checks whether Nest responds only when the route's Observable has completed. Any other might never complete. */
export function respondsOnCompletion(route: Route): boolean {
  return !hasMetadata(Reflect.get(route.target, route.property), 'sse') && !writesResponse(route);
}
