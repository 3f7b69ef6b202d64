import 'reflect-metadata';
import type { AnyMethod } from '../keys/method-key';

/** Replaces the calls of a method. Its name, length, properties and metadata stay the same. */
export function proxyMethod(method: AnyMethod, call: (self: unknown, args: unknown[]) => unknown): AnyMethod {
  const proxy = new Proxy(method, { apply: (_, self: unknown, args: unknown[]) => call(self, args) });
  copyMetadata(method, proxy);
  return proxy;
}

/** Copies the metadata that the proxy of a method does not have yet. */
export function copyMetadata(method: AnyMethod, proxy: AnyMethod): void {
  for (const key of Reflect.getOwnMetadataKeys(method)) {
    if (Reflect.hasOwnMetadata(key, proxy)) continue;
    Reflect.defineMetadata(key, Reflect.getOwnMetadata(key, method), proxy);
  }
}
