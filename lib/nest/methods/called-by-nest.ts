import 'reflect-metadata';

/** The metadata key that `@Cron`, `@Interval` and `@Timeout` set on a method. */
const SCHEDULED = 'SCHEDULER_TYPE';

/** The values that `@Cron` and `@Interval` store under the metadata key `SCHEDULED`. */
const REPEATED: readonly unknown[] = [1, 3];

/** Metadata keys of methods that Nest calls without awaiting them. Copied, since nestlock does not import their Nest packages. */
const METHOD_METADATA = [
  'EVENT_LISTENER_METADATA', // @OnEvent
  SCHEDULED,
  'bullmq:worker_events_metadata', // @OnWorkerEvent
  'bull:module_on_queue_event', // @OnQueueProgress etc.
];

/** The metadata key of CQRS event handlers, whose `handle` method Nest calls without awaiting it. */
const EVENTS_HANDLER_METADATA = '__eventsHandler__';

/** Caches the results of `isCalledByNest` by class and method, since metadata lookups are slow. */
const cache = new WeakMap<object, Map<PropertyKey, boolean>>();

/** Checks whether Nest itself calls the method, without awaiting it, as it does for event handlers and scheduled jobs. */
export function isCalledByNest(instance: object, property: PropertyKey): boolean {
  const prototype = Object.getPrototypeOf(instance) as object; // not instance.constructor, which a Proxy may have bound
  let classCache = cache.get(prototype);
  if (!classCache) cache.set(prototype, (classCache = new Map<PropertyKey, boolean>()));
  let result = classCache.get(property);
  if (result === undefined) {
    // Read from the prototype, since a test may have put a spy on the instance.
    const method: unknown = Reflect.get(prototype, property);
    result =
      (typeof method === 'function' && METHOD_METADATA.some((key) => Reflect.hasMetadata(key, method))) ||
      (property === 'handle' && Reflect.hasMetadata(EVENTS_HANDLER_METADATA, prototype.constructor));
    classCache.set(property, result);
  }
  return result;
}

/** Checks whether the function is a job of `@Cron` or `@Interval`. */
export function isRepeated(method: object): boolean {
  return REPEATED.includes(Reflect.getMetadata(SCHEDULED, method));
}

/** Checks whether the method is a scheduled job, whose result nobody reads. */
export function isScheduled(instance: object, property: PropertyKey): boolean {
  const method: unknown = Reflect.get(Object.getPrototypeOf(instance) as object, property);
  return typeof method === 'function' && Reflect.hasMetadata(SCHEDULED, method);
}
