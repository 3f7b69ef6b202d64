import type { ExecutionContext } from '@nestjs/common';
import { hasMetadata, type Route } from './nest-metadata';
import { propertiesOf } from './provided-instances';

export interface RouteMethod extends Route {
  /** The function that Nest calls, with all decorators applied. */
  readonly method: object;
}

/** Lists the own and inherited routes of a controller's prototype. */
export function routesOf(target: object): RouteMethod[] {
  const routes: RouteMethod[] = [];
  for (const [property, owner] of propertiesOf(target)) {
    if (property === 'constructor') continue; // the class has the controller's path

    const method: unknown = Object.getOwnPropertyDescriptor(owner, property)?.value;
    if (hasMetadata(method, 'route')) routes.push({ target, property, method: method as object });
  }
  return routes;
}

/** Returns the route of an HTTP request. A decorator's wrapper may have another name than its method. */
export function routeOf(execution: ExecutionContext): Route {
  const target = execution.getClass().prototype as object;
  const handler = execution.getHandler();
  return routesOf(target).find(({ method }) => method === handler) ?? { target, property: handler.name };
}
