// A process can contain several copies of nestlock: in monorepos, with `npm link`, or when two packages need
// different versions. They share objects through `Symbol.for`. The shape of a shared object may change only with a
// new minor version.

/**
 * Returns a singleton that all loaded copies of nestlock share, creating it on first use.
 * Change `name` whenever its type changes.
 */
export function inAllCopies<T>(name: string, create: () => T): T {
  const all = globalThis as unknown as Record<symbol, T | undefined>;
  const key = Symbol.for(`nestlock.${name}`);
  all[key] ??= create();
  return all[key];
}

/**
 * Makes `instanceof type` also accept instances that another loaded copy of nestlock has created from its
 * version of the class.
 */
export function sameInAllCopies(name: string, type: abstract new (...args: never[]) => object): void {
  const brand = Symbol.for(`nestlock.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // Subclasses inherit this function. For them, use the standard prototype check.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this as () => void, value);
      return (Object(value) as Record<symbol, unknown>)[brand] === true;
    },
  });
}
