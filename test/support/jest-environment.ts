import hooks, { type AsyncHook } from 'node:async_hooks';
import diagnostics from 'node:diagnostics_channel';
import inspector from 'node:inspector';
import { relative } from 'node:path';
import vm, { type CompileFunctionOptions, runInContext, Script } from 'node:vm';
import type { Circus } from '@jest/types';
import { TestEnvironment } from 'jest-environment-node';
import { restartWatchdog, stopWatchdog } from './watchdog';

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

// Records the async hooks, so that `teardown` can disable them. Otherwise they would outlive their test file and slow down every promise in
// later test files.
const enabled = new Set<AsyncHook>();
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

/** The timeout of a test in a folder `unit`, in ms. It is slightly longer than the timeout of `until`. */
const UNIT_TEST_TIMEOUT = 125_000;

/** How long the watchdog waits beyond the timeout, in ms, so that Jest reports the timeout itself if it can. */
const WATCHDOG_DELAY = 10_000;

/**
 * Hides the process warnings of a `LockService` without `warn`, because many tests lose locks on purpose. A spy on `process.emitWarning`
 * still receives them.
 */
function hideServiceWarnings(sandbox: NodeJS.Process): void {
  sandbox.emitWarning = (...args: unknown[]): void => {
    const options = args[1] as NodeJS.EmitWarningOptions | undefined;
    if (options?.code !== 'NESTLOCK_SERVICE') Reflect.apply(process.emitWarning, process, args);
  };
}

export default class extends TestEnvironment {
  /** The path of the test file, relative to the repository. */
  readonly #file: string;

  constructor(...args: ConstructorParameters<typeof TestEnvironment>) {
    super(...args);
    const [{ projectConfig }, { testPath }] = args;
    this.#file = relative(projectConfig.rootDir, testPath).replaceAll('\\', '/');
  }

  /** Makes a hung unit test fail early. Other tests keep the long timeout, because they may install or start servers. */
  handleTestEvent(event: Circus.Event, state: Circus.State): void {
    const isDebugging = inspector.url() !== undefined;
    if (!this.#file.includes('/unit/') || isDebugging) return;
    if (event.name === 'setup') state.testTimeout = Math.min(state.testTimeout, UNIT_TEST_TIMEOUT);
    if (event.name !== 'setup' && event.name !== 'hook_start' && event.name !== 'test_fn_start') return;

    const timeout = state.testTimeout + WATCHDOG_DELAY;
    const subject = 'test' in event ? `${this.#file}: ${event.test.name}` : this.#file;
    restartWatchdog(
      timeout,
      `FAILED ${subject}\n  The test blocked the event loop, and did not end within ${timeout} ms.`,
    );
  }

  override async setup(): Promise<void> {
    await super.setup();
    runInContext(`const { ${CONSTANT} } = globalThis;`, this.getVmContext()!);
    hideServiceWarnings(this.global.process);
  }

  override async teardown(): Promise<void> {
    stopWatchdog();
    for (const each of enabled) each.disable();
    enabled.clear();
    await super.teardown();
  }
}
