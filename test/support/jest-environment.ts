import hooks, { type AsyncHook, AsyncLocalStorage } from 'node:async_hooks';
import diagnostics from 'node:diagnostics_channel';
import { runInContext } from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

// A worker loads the library again for each test file. Node.js may forget a channel when an earlier one of that name is
// collected (nodejs/node#59910), and its events are lost. So no channel is ever collected here.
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

// Async contexts and hooks belong to the worker, not to the test file. If they stayed, each promise of all later files would pay for them.
const enabled = new Set<AsyncLocalStorage<unknown> | AsyncHook>();
const storage = AsyncLocalStorage.prototype as unknown as Record<string, (...args: unknown[]) => unknown>;
const enable = storage['_enable']; // newer versions of Node.js need none of this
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

/** Globals that no test replaces. In jest's sandbox, each use of a global is a call into Node.js, which makes busy code five times slower. */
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
