/** Wraps the method, as the decorators of other lock modules do. Delegates to `oldLock`, which tests can replace. */
export function OldLock(name: string) {
  return (_target: object, _property: string, descriptor: PropertyDescriptor): void => {
    const method = descriptor.value as (...args: unknown[]) => Promise<unknown>;
    descriptor.value = function (this: unknown, ...args: unknown[]) {
      return oldLock.run(`${name}:${String(args[0])}`, () => method.apply(this, args));
    };
  };
}

export const oldLock = { run: (_key: string, work: () => Promise<unknown>): Promise<unknown> => work() };
