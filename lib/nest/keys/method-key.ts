import { show, warnOfMistake } from '../../core/input/checks';
import { LockConfigError, LockKeyError } from '../../core/errors';
import { type LockKey, failedInterpolationIn } from '../../core/input/key';
import { manualPage } from '../../core/runtime/manual';
import { declaredParametersOf, type Parameter, parametersOf } from './parameter-names';
import { findForeignPlaceholder } from './foreign-placeholders';
import { RequestContext } from '../requests/request-context';

/** Computes the key, or keys, of one call. @throws LockKeyError */
export type KeyOf = (self: unknown, args: readonly unknown[]) => LockKey;

export type AnyMethod = (this: unknown, ...args: unknown[]) => unknown;

/** A compiled template. @throws LockKeyError if a placeholder has no usable value */
type Template = (args: readonly unknown[]) => string;

/**
 * Compiles the key of a locked method. `where` is the method's name, for messages.
 *
 * @throws LockKeyError, LockConfigError
 */
export function compileKey(
  key: unknown,
  { method, target, property }: { method: AnyMethod; target: object; property: string | symbol },
  where: string,
): KeyOf {
  if (typeof key === 'function') {
    return (self, args) => Reflect.apply(key, self, args) as LockKey;
  }

  const own = parametersOf(method);
  // Another decorator may have wrapped the method in a proxy or a `(...args)` function.
  // If so, read the names from the class's source.
  const isWrapper = !own || own.every(({ rest }) => rest);
  const declared = isWrapper ? declaredParametersOf(target, property) : undefined;
  const parameters = declared ?? own;

  const compile = (template: unknown): Template => {
    if (typeof template === 'string') return compileTemplate(template, where, parameters);
    throw new LockConfigError(
      `Expected the key of ${where} to be a string, strings or a function, got ${show(template)}.`,
    );
  };

  if (Array.isArray(key)) {
    if (key.length === 0) {
      throw new LockKeyError(`Expected the key of ${where} to be a string or a non-empty array of strings, got [].`);
    }
    const templates = key.map(compile);
    return (_, args) => templates.map((template) => template(args));
  }

  const template = compile(key);
  return (_, args) => template(args);
}

/**
 * Compiles the key for `scope: 'request'`.
 *
 * @throws LockConfigError if the key uses method arguments, which do not exist at that point
 */
export function compileRequestKey(key: unknown, where: string): KeyOf {
  const templates = [key].flat().map((template) => {
    if (typeof template === 'string' && !ARGUMENT_PLACEHOLDER.test(template)) {
      return compileTemplate(template, where, []);
    }
    throw new LockConfigError(
      `Expected the lock key of ${where} to be a string without arguments of the method, ` +
        `since scope: 'request' acquires the lock before the pipes, got ${show(template)}. ` +
        `Read the request instead, as in 'stock:{req.params.id}'. ${REJECT_OTHER_SPELLINGS}`,
    );
  });
  return () => templates.map((template) => template([]));
}

const REJECT_OTHER_SPELLINGS =
  'Pipes do not convert that value, so "7" and "07" are different keys. Reject all spellings of an id but one: ' +
  `see ${manualPage('guide/keys.md#normalise-keys')}.`;

/** Matches the start of any placeholder other than `{req…}`. */
const ARGUMENT_PLACEHOLDER = /\{(?!\s*req\s*[.?[}])/;

const NAME = /^[\p{L}\p{N}_$-]+$/u;

/**
 * Matches a property name in a placeholder.
 * Allows everything but operators, since JSON can have properties such as `@id`.
 */
const PROPERTY = /^[^!?|&()]+$/;

/** Bracket notation in a placeholder: `[0]` or `['id']`. */
const INDEX = /(?<=.)\[(['"]?)([\p{L}\p{N}_$-]+)\1\]/gu;

/** Splits the text of a placeholder, such as `order?.items[0]`, into its names. */
function segmentsOf(path: string): string[] {
  const dottedPath = path.trim().replace(INDEX, '.$2').replaceAll('?.', '.');
  return dottedPath.split('.');
}

/** Returns the names in each placeholder of a valid template: `[['order', 'id']]` for `'order:{order.id}'`. */
export function placeholdersIn(template: string): string[][] {
  return Array.from(template.matchAll(/\{([^{}]*)\}/g), ([, path]) => segmentsOf(path!));
}

/** Compiles `'order:{id}'`, `'order:{order.customer.id}'`, `'order:{0.id}'` or `'cart:{req.user.id}'`. */
function compileTemplate(template: string, where: string, parameters: readonly Parameter[] | undefined): Template {
  const fail = (what: string): never => {
    throw new LockKeyError(`The lock key ${show(template)} of ${where} ${what}`);
  };
  if (template === '') fail('is empty.');

  const names = parameters?.flatMap(({ name }) => name ?? []) ?? [];
  const foreign = findForeignPlaceholder(template, names);
  if (foreign) {
    fail(`contains "${foreign.text}", which is not replaced. For the value of a parameter, write {${foreign.name}}.`);
  }

  const unset = failedInterpolationIn(template.replace(/\{[^{}]*\}/g, ''));
  if (unset !== undefined) {
    warnOfMistake('KEY', `The lock key ${show(template)} of ${where} contains "${unset}". Is a value missing?`);
  }

  const [head = '', ...rest] = template.split('{');
  if (head.includes('}')) fail('has a "}" without a "{".');
  const placeholders = rest.map((piece) => {
    const [path = '', literal, more] = piece.split('}');
    if (literal === undefined) fail('has a "{" without a "}".');
    if (more !== undefined) fail('has a "}" without a "{".');

    const [root = '', ...properties] = segmentsOf(path);
    const isPropertyPath = NAME.test(root) && properties.every((name) => PROPERTY.test(name));
    if (!isPropertyPath) {
      fail(
        `has the placeholder {${path}}, which is not a property path, as in {order.id}. ` +
          'For anything else, use a function as the key.',
      );
    }

    const read = rootReader(root, parameters) ?? fail(unknownRoot(root, parameters));
    return { path, literal, read, properties };
  });

  return (args) => {
    let key = head;
    for (const { path, literal, read, properties } of placeholders) {
      key += keyPart(read(args), properties, path, where) + literal;
    }
    return key;
  };
}

/**
 * Returns a reader for the first segment of a placeholder: a parameter (by position or name), or `req` for the
 * current request.
 */
function rootReader(
  root: string,
  parameters: readonly Parameter[] | undefined,
): ((args: readonly unknown[]) => unknown) | undefined {
  const index = parameterIndexOf(root, parameters);
  if (index < 0) return root === 'req' ? currentRequest : undefined;

  const parameter = parameters?.[index];
  const isRestByName = parameter?.rest && root === parameter.name;
  if (isRestByName) return (args) => args.slice(index);
  return (args) => args[index];
}

/** Returns the position of the parameter that a placeholder names by position or by name, or -1. */
function parameterIndexOf(root: string, parameters: readonly Parameter[] | undefined): number {
  if (/^\d+$/.test(root)) return Number(root);
  return parameters?.findIndex(({ name }) => name === root) ?? -1;
}

/** Names that probably mean the request or one of its properties, if the method has no such parameter. */
const REQUEST_NAMES = /^(request|user|params|query|body|headers|session)$/;

function unknownRoot(root: string, parameters: readonly Parameter[] | undefined): string {
  if (REQUEST_NAMES.test(root)) {
    const path = root === 'request' ? '…' : `${root}.…`;
    const advice = `uses "${root}". For the current request, write {req.${path}}.`;
    const mayHaveClientId = ['request', 'params', 'query', 'body'].includes(root);
    return mayHaveClientId ? `${advice} ${REJECT_OTHER_SPELLINGS}` : advice;
  }

  const byPosition = 'use its position instead: {0}, or {0.customer.id} for a property.';
  if (!parameters) {
    return `uses the parameter "${root}", but the method's parameter names are not available here: ${byPosition}`;
  }

  const names = parameters.flatMap(({ name }) => name ?? []);
  return (
    `uses "${root}", which is not a parameter of the method. ` +
    (names.length > 0 ? `Its parameters: ${names.join(', ')}. ` : 'It has no named parameters. ') +
    `For a parameter that is destructured or renamed by a minifier, ${byPosition}`
  );
}

function property(value: unknown, name: string): unknown {
  return value === undefined || value === null ? undefined : (value as Record<string, unknown>)[name];
}

/**
 * Converts a placeholder's value to a string.
 * Rejects `undefined`, plain objects etc., since unrelated calls would share a lock.
 */
function keyPart(root: unknown, properties: readonly string[], path: string, where: string): string {
  const value = properties.reduce(property, root);
  const isString = typeof value === 'string' && value !== '';
  const isNumber = typeof value === 'bigint' || (typeof value === 'number' && Number.isFinite(value));
  if (isString || isNumber || typeof value === 'boolean') return String(value);

  const text = valueObjectToString(value);
  if (text !== undefined) return text;
  throw new LockKeyError(
    `Expected {${path}} in the lock key of ${where} to be a non-empty string, ` +
      `a number or a boolean, got ${show(value)}. ` +
      adviceForValue(value, root, path),
  );
}

/** Returns what to do about a placeholder whose value cannot be part of a key. */
function adviceForValue(value: unknown, root: unknown, path: string): string {
  if (typeof value === 'object' && value !== null) {
    return `Name one of its properties, as in {${path}.id}, or use a function of the arguments as the key.`;
  }

  const isMissingArgument = root === undefined && !/^\s*req\b/.test(path);
  if (isMissingArgument) {
    return 'If the parameter has a default value, which is unknown here, use a function of the arguments as the key.';
  }

  const advice = 'Make sure that it is set before the method runs, for example with a guard or a validation pipe.';
  if (value !== null) return advice;
  return `${advice} If null is a valid value, give it a name in a key function: (id) => \`folder:\${id ?? 'root'}\``;
}

/**
 * Converts a Date, an ObjectId or another value object to a string. Accepts the result of a custom `toString` only if
 * it looks like an id: a string without a digit may be the class name, which is the same for all instances.
 */
function valueObjectToString(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if (Array.isArray(value) || ArrayBuffer.isView(value)) return undefined;
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? undefined : value.toISOString();

  const { toString } = value as { toString?: unknown };
  if (typeof toString !== 'function' || toString === Object.prototype.toString) return undefined;
  const text: unknown = Reflect.apply(toString, value, []);
  const looksLikeId = typeof text === 'string' && /^(?=.*\d)[\w.:+-]{1,100}$/.test(text);
  return looksLikeId ? text : undefined;
}

function currentRequest(): unknown {
  const context = RequestContext.current();
  if (context) return context.request;
  throw new LockKeyError(
    'A {req.…} lock key was used outside an HTTP or GraphQL request. ' +
      'It works in route handlers, resolvers and the methods that they call. ' +
      "For GraphQL field resolvers, set fieldResolverEnhancers: ['interceptors'] in GraphQLModule. " +
      'With globalInterceptor: false, add @UseInterceptors(LockInterceptor) to the handler.',
  );
}
