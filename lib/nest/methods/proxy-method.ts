import 'reflect-metadata';
import type { AnyMethod } from '../keys/method-key';

/** Replaces the calls of a method. Its name, length, properties and metadata stay the same. */
export function proxyMethod(method: AnyMethod, call: (self: unknown, args: unknown[]) => unknown): AnyMethod {
  const proxy = new Proxy(method, { apply: (_, self: unknown, args: unknown[]) => call(self, args) });
  for (const [key, value] of ownMetadata(method)) Reflect.defineMetadata(key, value, proxy);
  return proxy;
}

export function ownMetadata(method: AnyMethod): Map<unknown, unknown> {
  return new Map(Reflect.getOwnMetadataKeys(method).map((key) => [key, Reflect.getOwnMetadata(key, method)]));
}
