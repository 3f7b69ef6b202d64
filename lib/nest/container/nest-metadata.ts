// The undocumented metadata that Nest's decorators set.
// The keys are copied, because nestlock does not import the optional Nest packages.
import 'reflect-metadata';

export const NEST_METADATA = {
  injected: 'self:paramtypes', // @Inject on constructor parameters, on the class
  injectedProperties: 'self:properties_metadata', // @Inject on properties, on the class
  interceptors: '__interceptors__', // @UseInterceptors
  route: 'path', // @Get, @Post …
  sse: '__sse__', // @Sse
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
