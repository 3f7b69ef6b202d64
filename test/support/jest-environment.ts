import hooks, { type AsyncHook, AsyncLocalStorage } from 'node:async_hooks';
import diagnostics from 'node:diagnostics_channel';
import vm, { type CompileFunctionOptions, runInContext, Script } from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

// A Jest worker loads the library again for each test file. When Node.js garbage-collects a diagnostics channel, it can drop the
// events of a newer channel with the same name (nodejs/node#59910). This wrapper keeps every channel alive.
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

// Async contexts and hooks outlive their test file, and would slow down every promise of later files. `teardown` disables them.
const enabled = new Set<AsyncLocalStorage<unknown> | AsyncHook>();
const storage = AsyncLocalStorage.prototype as unknown as Record<string, (...args: unknown[]) => unknown>;
const enable = storage['_enable']; // absent on Node.js 24, whose contexts need no hooks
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

// Jest compiles every module again for each test file. A `Script` can run in any context, so each worker compiles a module only once.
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

/** Globals that no test replaces. Declaring them as constants avoids Jest's slow sandbox lookup, which makes hot code five times slower. */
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
