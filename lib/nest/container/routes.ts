import type { ExecutionContext } from '@nestjs/common';
import { hasMetadata, type Route } from './nest-metadata';
import { parent } from './provided-instances';

export interface RouteMethod extends Route {
  /** The function that Nest calls, with all decorators applied. */
  readonly method: object;
}

/** Lists the own and inherited routes of a controller's prototype. */
export function routesOf(target: object): RouteMethod[] {
  const methods = new Map<string | symbol, unknown>();
  for (let level: object | null = target; level; level = parent(level)) {
    for (const property of Reflect.ownKeys(level)) {
      if (property === 'constructor') continue; // the class has the controller's path
      methods.getOrInsert(property, Object.getOwnPropertyDescriptor(level, property)!.value);
    }
  }

  const routes = [...methods].filter(([, method]) => hasMetadata(method, 'route'));
  return routes.map(([property, method]) => ({ target, property, method: method as object }));
}

/** Returns the route of an HTTP request. A decorator's wrapper may have another name than its method. */
export function routeOf(execution: ExecutionContext): Route {
  const target = execution.getClass().prototype as object;
  const handler = execution.getHandler();
  return routesOf(target).find(({ method }) => method === handler) ?? { target, property: handler.name };
}
