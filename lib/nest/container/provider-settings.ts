// Tells a class that is merely listed twice from one that is configured twice, for example once for each region.
// Two providers are alike if Nest builds them with the same class or factory, from dependencies that are alike.
import { isDeepStrictEqual } from 'node:util';
import type { ContainerModule } from './module-hooks';
import { injectedTokensOf } from './nest-metadata';

type Wrapper = NonNullable<ReturnType<ContainerModule['providers']['get']>>;
type Token = Wrapper['token'];

/** A provider, and the module that lists it. */
export interface Registration {
  readonly wrapper: Wrapper;
  readonly module: ContainerModule;
}

/**
 * Checks whether the values of two providers may differ in their settings.
 *
 * @param visited - the providers that are already being compared, since dependencies can be circular
 */
export function mayDiffer(one: Registration, other: Registration, visited = new Set<Wrapper>()): boolean {
  const isSameValue = one.wrapper.instance === other.wrapper.instance;
  const isModuleRef = one.wrapper.name === 'ModuleRef'; // each module has its own
  if (isSameValue || isModuleRef || visited.has(one.wrapper)) return false;
  visited.add(one.wrapper);

  const { metatype, isAlias } = one.wrapper;
  const isSameRecipe = metatype ? metatype === other.wrapper.metatype : false;
  const areAliases = isAlias && other.wrapper.isAlias;
  if (!isSameRecipe && !areAliases) return !areEqualSettings(one.wrapper.instance, other.wrapper.instance);

  const otherTokens = tokensOf(other.wrapper);
  return tokensOf(one.wrapper).some((token, i) => {
    const dependency = find(one.module, token);
    const otherDependency = find(other.module, otherTokens[i]!);
    return dependency && otherDependency && mayDiffer(dependency, otherDependency, visited);
  });
}

/** Compares only plain objects. An instance of a class can hide its settings in private fields. */
function areEqualSettings(one: unknown, other: unknown): boolean {
  const isPlain = Array.isArray(one) || Object.getPrototypeOf(Object(one)) === Object.prototype;
  return isPlain && one !== undefined && isDeepStrictEqual(one, other);
}

/** Returns the tokens of a provider's dependencies. */
function tokensOf({ inject, metatype }: Wrapper): readonly Token[] {
  return (inject ?? injectedTokensOf(metatype!)) as Token[];
}

/** Finds a provider in the module or in its direct imports. A global provider is the same for all modules. */
function find(importer: ContainerModule, token: Token): Registration | undefined {
  const exporters = [...importer.imports].filter(({ exports }) => exports.has(token));
  for (const module of [importer, ...exporters]) {
    const wrapper = module.providers.get(token);
    if (wrapper) return { wrapper, module };
  }
  return undefined;
}
