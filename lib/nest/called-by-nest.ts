import 'reflect-metadata';

/** Metadata of the methods of `@Cron`, `@Interval` and `@Timeout`. */
const SCHEDULED = 'SCHEDULER_TYPE';

/** Its values for `@Cron` and `@Interval`. */
const REPEATED: readonly unknown[] = [1, 3];

/** Metadata of methods that Nest calls without awaiting them. The packages that define it are not imported. */
const METHOD_METADATA = [
  'EVENT_LISTENER_METADATA', // @OnEvent
  SCHEDULED,
  'bullmq:worker_events_metadata', // @OnWorkerEvent
  'bull:module_on_queue_event', // @OnQueueProgress etc.
];

/** Metadata of classes whose method `handle` Nest calls without awaiting it. */
const EVENTS_HANDLER_METADATA = '__eventsHandler__';

/** The answers by class and method, since metadata lookups are slow. */
const known = new WeakMap<object, Map<PropertyKey, boolean>>();

/** Whether Nest itself calls the method, without awaiting it: an event handler or a scheduled job. */
export function isCalledByNest(instance: object, property: PropertyKey): boolean {
  const prototype = Object.getPrototypeOf(instance) as object; // not instance.constructor, which a Proxy may have bound
  let ofClass = known.get(prototype);
  if (!ofClass) known.set(prototype, (ofClass = new Map<PropertyKey, boolean>()));
  let answer = ofClass.get(property);
  if (answer === undefined) {
    // Read from the prototype, since a test may have put a spy on the instance.
    const method: unknown = Reflect.get(prototype, property);
    answer =
      (typeof method === 'function' && METHOD_METADATA.some((key) => Reflect.hasMetadata(key, method))) ||
      (property === 'handle' && Reflect.hasMetadata(EVENTS_HANDLER_METADATA, prototype.constructor));
    ofClass.set(property, answer);
  }
  return answer;
}

/** Whether the function is a job of `@Cron` or `@Interval`. */
export function isRepeated(method: object): boolean {
  return REPEATED.includes(Reflect.getMetadata(SCHEDULED, method));
}

/** Whether the method is a scheduled job, whose result nobody reads. */
export function isScheduled(instance: object, property: PropertyKey): boolean {
  const method: unknown = Reflect.get(Object.getPrototypeOf(instance) as object, property);
  return typeof method === 'function' && Reflect.hasMetadata(SCHEDULED, method);
}
