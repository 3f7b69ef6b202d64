// The undocumented metadata that Nest's decorators set.
// The keys are copied, because nestlock does not import the optional Nest packages.
import 'reflect-metadata';

export const NEST_METADATA = {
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

/** A method of a controller. */
export interface Route {
  /** The prototype that has the method. */
  readonly target: object;
  readonly property: string | symbol;
}

/** Matches the keys of `@Res` and `@Next` in the metadata `parameters`, which have the form "<kind>:<position>". */
const RESPONSE_PARAMETER = /^[12]:/;

/** Caches the results of `writesResponse`, since metadata lookups are slow. */
const writers = new WeakMap<Route, boolean>();

/** Checks whether Nest leaves the response to the route, because of `@Res()` or `@Next()` without `passthrough`. */
export function writesResponse(route: Route): boolean {
  return writers.getOrInsertComputed(route, ({ target, property }) => {
    const read = (name: Name): unknown => Reflect.getMetadata(NEST_METADATA[name], target.constructor, property);
    const receivesResponse = Object.keys(read('parameters') ?? {}).some((key) => RESPONSE_PARAMETER.test(key));
    const isAnsweredByNest = hasMetadata(Reflect.get(target, property), 'redirect', 'render', 'sse');
    return receivesResponse && read('passthrough') !== true && !isAnsweredByNest;
  });
}
