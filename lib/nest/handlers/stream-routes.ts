// Chooses the unlocked routes that keep their `LockInterceptor` although the guard replaces it elsewhere: those that
// may add operators to a service's locked Observable. Only an interceptor keeps their `timeout()` running after a
// disconnect. On a route that is missed here, the Observable still finishes under its lock: see unfinished-streams.ts.
// A route is missed if its service comes from `ModuleRef` or a `#private` field, or if the locked method is `async`.
import { types } from 'node:util';
import type { NestInterceptor } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { hasMetadata, interceptorsOf, respondsOnCompletion, setInterceptorsOf } from '../container/nest-metadata';
import { parent, wrappersOf } from '../container/provided-instances';
import { type RouteMethod, routesOf } from '../container/routes';
import { lockedMethodsOf, locksOn } from '../methods/method-locks';
import { LockInterceptor } from './lock.interceptor';

const USES_OBSERVABLE = /\.(pipe|subscribe)\(/;

/** Puts the interceptor first on those routes. Returns a function to call when Nest has built the routes. */
export function interceptStreamRoutes(modules: ModulesContainer, interceptor: NestInterceptor): () => void {
  const routes = [...usersOfLockedStreams(modules)].flatMap(routesOf).filter(mayAddOperators);
  const owners = new Set(routes.map(ownerOfOutermost));
  const changed = [...owners].filter((owner) => !startsWithLockInterceptor(owner));

  for (const owner of changed) setInterceptorsOf(owner, [interceptor, ...interceptorsOf(owner)]);

  return () => {
    for (const owner of changed) {
      const others = interceptorsOf(owner).filter((each) => each !== interceptor);
      setInterceptorsOf(owner, others);
    }
  };
}

/** Returns the prototypes of the classes that have a locked Observable, or depend on one through their properties. */
function usersOfLockedStreams(modules: ModulesContainer): Set<object> {
  const instances = [...wrappersOf(modules)].map(({ instance }): unknown => instance).filter(isClassInstance);
  const users = new Set(instances.map((instance) => parent(instance)!).filter(hasLockedStream));
  if (users.size === 0) return users;

  const dependents = new Map<object, object[]>();
  for (const instance of instances) {
    const values = Object.values(Object.getOwnPropertyDescriptors(instance)).map(({ value }): unknown => value);
    for (const dependency of values.filter(isClassInstance)) {
      dependents.getOrInsert(parent(dependency)!, []).push(parent(instance)!);
    }
  }

  // The loop also visits the prototypes that it adds.
  for (const user of users) {
    for (const dependent of dependents.get(user) ?? []) users.add(dependent);
  }
  return users;
}

function isClassInstance(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || involvesProxy(value)) return false;

  const prototype = parent(value);
  return prototype !== null && prototype !== Object.prototype;
}

/** Checks for a proxy in the prototype chain. Its traps may throw outside a request. */
function involvesProxy(value: object): boolean {
  for (let level: object | null = value; level; level = parent(level)) {
    if (types.isProxy(level)) return true;
  }
  return false;
}

function hasLockedStream(prototype: object): boolean {
  const methods = lockedMethodsOf(prototype).filter(({ method }) => !hasMetadata(method, 'route'));
  return methods.some(({ locks }) => locks[0]!.returns === 'observable');
}

function mayAddOperators(route: RouteMethod): boolean {
  const { target, method } = route;
  if (locksOn(method).length > 0 || !respondsOnCompletion(route)) return false;

  const hasInterceptors = interceptorsOf(method).length > 0 || interceptorsOf(target.constructor).length > 0;
  const isPlainPromise =
    types.isAsyncFunction(method) && !USES_OBSERVABLE.test(Function.prototype.toString.call(method));
  return hasInterceptors || !isPlainPromise;
}

/** Returns the class if it has interceptors, because Nest runs them outside those of the method. */
function ownerOfOutermost({ target, method }: RouteMethod): object {
  return interceptorsOf(target.constructor).length > 0 ? target.constructor : method;
}

function startsWithLockInterceptor(owner: object): boolean {
  const [first] = interceptorsOf(owner);
  const instance: unknown = typeof first === 'function' ? first.prototype : first;
  return first === LockInterceptor || instance instanceof LockInterceptor;
}
