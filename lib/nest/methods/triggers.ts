import { hasMetadata, metadataOf } from '../container/nest-metadata';

/** The values of the metadata `schedulerType` for `@Cron` and `@Interval`. */
const CRON = 1;
const INTERVAL = 3;

/** What makes Nest call a method without awaiting it: an event, as for `@OnEvent` or `@EventsHandler`, or a timer. */
export type Trigger = 'event' | 'schedule' | 'none';

/** Caches the results of `triggerOf` by class and method, since metadata lookups are slow. */
const cache = new WeakMap<object, Map<PropertyKey, Trigger>>();

export function triggerOf(instance: object, property: PropertyKey): Trigger {
  // Read from the prototype: a test may have put a spy on the instance, and a Proxy may have bound its constructor.
  const prototype = Object.getPrototypeOf(instance) as object;
  const triggers = cache.getOrInsertComputed(prototype, () => new Map());
  return triggers.getOrInsertComputed(property, () => findTrigger(prototype, property));
}

function findTrigger(prototype: object, property: PropertyKey): Trigger {
  const method: unknown = Reflect.get(prototype, property);
  if (hasMetadata(method, 'schedulerType')) return 'schedule';

  const isEventsHandler = property === 'handle' && hasMetadata(prototype.constructor, 'eventsHandler');
  const isListener = isEventsHandler || hasMetadata(method, 'eventListener', 'workerEvent', 'queueEvent');
  return isListener ? 'event' : 'none';
}

/** Checks for an `@OnEvent` listener with `suppressErrors: false`, whose errors Nest does not catch. */
export function rethrowsErrors(instance: object, property: PropertyKey): boolean {
  const method = Reflect.get(Object.getPrototypeOf(instance) as object, property) as object;
  const events = metadataOf(method, 'eventListener') as { options?: { suppressErrors?: boolean } }[] | undefined;
  return events?.some(({ options }) => options?.suppressErrors === false) === true;
}

/** Checks whether the function is a job of `@Cron` or `@Interval`. */
export function isRepeated(method: object): boolean {
  const type = metadataOf(method, 'schedulerType');
  return type === CRON || type === INTERVAL;
}
