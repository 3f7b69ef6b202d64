import hooks, { type AsyncHook, AsyncLocalStorage } from 'node:async_hooks';
import diagnostics from 'node:diagnostics_channel';
import vm, { type CompileFunctionOptions, runInContext, Script } from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

// Keeps every diagnostics channel from being garbage-collected. Each test file loads nestlock again, and so requests channels with the same
// names. When Node.js collects an old channel, it can drop the events of a newer one with that name (nodejs/node#59910).
const functions = diagnostics as unknown as Record<string, (name: string) => object>;
const kept = new Set<object>();
for (const name of ['channel', 'tracingChannel']) {
  const create = functions[name]!;
  functions[name] = (channel) => {
    const created = create(channel);
    kept.add(created);
    return created;
  };
}

// Records the enabled async hooks and `AsyncLocalStorage` instances, so that `teardown` can disable them. Otherwise they would outlive
// their test file and slow down every promise in later test files.
const enabled = new Set<AsyncLocalStorage<unknown> | AsyncHook>();
const storage = AsyncLocalStorage.prototype as unknown as Record<string, (...args: unknown[]) => unknown>;
// Node.js 24 has no `_enable` method, because its `AsyncLocalStorage` does not use async hooks.
const enable = storage['_enable'];
if (enable) {
  storage['_enable'] = function (this: AsyncLocalStorage<unknown>) {
    enabled.add(this);
    return enable.call(this);
  };
}
const { createHook } = hooks;
Object.assign(hooks, {
  createHook(callbacks: Parameters<typeof createHook>[0]): AsyncHook {
    const hook = createHook(callbacks);
    enabled.add(hook);
    return hook;
  },
});

// Caches each compiled module as a `Script`, which can run in the context of any test file. Without this cache, a Jest worker would compile
// every module again for each test file.
const scripts = new Map<string, { readonly source: string; readonly script: Script }>();
const { compileFunction } = vm;
Object.assign(vm, {
  compileFunction(code: string, parameters: readonly string[] = [], options: CompileFunctionOptions = {}): unknown {
    const { filename, parsingContext } = options;
    if (!filename || !parsingContext) return compileFunction(code, parameters, options);
    const source = `(function (${parameters.join()}) {\n${code}\n})`;
    if (scripts.get(filename)?.source !== source) {
      scripts.set(filename, { source, script: new Script(source, { filename, lineOffset: -1 }) });
    }
    return scripts.get(filename)!.script.runInContext(parsingContext);
  },
});

/**
 * The globals that `setup` redeclares as constants in the test's context, because looking up a global through Jest's sandbox makes hot code
 * five times slower. No test replaces these globals.
 */
const CONSTANT =
  'Array, BigInt, Boolean, Buffer, Error, JSON, Map, Math, Number, Object, Promise, Reflect, RegExp, Set, String, Symbol, WeakMap, WeakSet';

export default class extends TestEnvironment {
  override async setup(): Promise<void> {
    await super.setup();
    runInContext(`const { ${CONSTANT} } = globalThis;`, this.getVmContext()!);
  }

  override async teardown(): Promise<void> {
    for (const each of enabled) each.disable();
    enabled.clear();
    await super.teardown();
  }
}
