// Adds lifecycle hooks to the application's modules. docs/internals/guarantees.md lists the assumptions about Nest.
import type { OnApplicationBootstrap } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';

export type ContainerModule = NonNullable<ReturnType<ModulesContainer['get']>>;

/** Adds a provider that has only these hooks. Pass a new object each time: Nest calls a shared object only once. */
export function addHookProvider(module: ContainerModule, hooks: object): void {
  const provide = Symbol('nestlock: hooks');
  module.addProvider({ provide, useValue: hooks });
  // Within a module, Nest 12 starts the provider with the highest `hierarchyLevel` last, and destroys it first.
  Object.assign(module.providers.get(provide)!, { hierarchyLevel: Infinity });
}

/** Calls `listener` when Nest has created the module's providers, unless it has already done so. */
export function afterProvidersOf(module: ContainerModule, listener: () => void): void {
  // Nest creates the guards and other enhancers of a module after its providers. No handler uses this one.
  module.addInjectable({ provide: Symbol('nestlock: hook'), useFactory: listener }, 'guard');
}

/** Calls `listener` after `onApplicationBootstrap` of the module's class, which follows the hooks of its providers. */
export function afterBootstrapOf(module: ContainerModule, listener: () => void): void {
  // Nest calls no hook of a module class that injects a request-scoped provider.
  const receivesHooks = module.providers.get(module.metatype)?.isDependencyTreeStatic();
  if (!receivesHooks) {
    listener();
    return;
  }

  const instance = module.instance as Partial<OnApplicationBootstrap>;
  const own = instance.onApplicationBootstrap?.bind(instance);
  instance.onApplicationBootstrap = async (): Promise<void> => {
    await own?.();
    listener();
  };
}
