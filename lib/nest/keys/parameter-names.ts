export interface Parameter {
  /**
   * `undefined` if the parameter is destructured, or if its name is unreliable because a minifier may have renamed it.
   */
  readonly name: string | undefined;
  readonly rest: boolean;
}

const IDENTIFIER = /^[\p{ID_Start}$_][\p{ID_Continue}$\u200c\u200d]*$/u;
/** `x => …` and `async x => …`, whose parameter has no parentheses. */
const BARE_ARROW = /^(?:async\s+)?([\p{ID_Start}$_][\p{ID_Continue}$\u200c\u200d]*)\s*=>/u;
const REG_EXP = /\/(?:\\.|\[(?:\\.|[^\]\\])*\]|[^/\\[\n])+\//y;
const OPENING = '([{';
const CLOSING = ')]}';

/**
 * Parses the parameters from a function's source.
 * Returns `undefined` for native functions, bound functions and proxies.
 */
export function parametersOf(method: (...args: never[]) => unknown): readonly Parameter[] | undefined {
  const source = Function.prototype.toString.call(method);
  if (/\{\s*\[native code\]\s*\}\s*$/.test(source)) return undefined;

  const bare = BARE_ARROW.exec(source)?.[1];
  if (bare !== undefined) return [{ name: bare, rest: false }];

  const open = parameterListStart(source);
  return open === undefined ? undefined : parametersIn(source, open);
}

/** Parses a method's parameters from the source of its class. Needed when another decorator has wrapped the method. */
export function declaredParametersOf(owner: object, name: string | symbol): readonly Parameter[] | undefined {
  const source = typeof owner.constructor === 'function' ? Function.prototype.toString.call(owner.constructor) : '';

  let isInBody = false;
  for (let at = 0; at < source.length; at = skip(source, at)) {
    if (source[at] === '{' && !isInBody) {
      isInBody = true;
    } else if (OPENING.includes(source[at]!)) {
      const end = endOfBrackets(source, at);
      const isMethod = isInBody && source[at] === '(' && /^\s*\{/.test(source.slice(end + 1));
      if (isMethod && identifierBefore(source, at) === name) return parametersIn(source, at + 1);
      at = end;
    }
  }
  return undefined;
}

/** Returns the identifier that ends before `at`, apart from whitespace. */
function identifierBefore(source: string, at: number): string | undefined {
  return /[\p{ID_Continue}$]+(?=\s*$)/u.exec(source.slice(0, at))?.[0];
}

/**
 * Parses the parameter list at `start`. Drops single-letter names if the code is minified, that is, if no space
 * follows the list.
 */
function parametersIn(source: string, start: number): Parameter[] {
  const afterList = source.slice(endOfBrackets(source, start - 1) + 1);
  const isMinified = /^(?:\{|=>)/.test(afterList);
  return splitParameters(source, start).map((text) => {
    const { name, rest } = toParameter(text);
    return { name: isMinified && name?.length === 1 ? undefined : name, rest };
  });
}

/**
 * Returns the index after the opening parenthesis.
 * Skips the method's name, which may be a string or computed (`['a(b']`).
 */
function parameterListStart(source: string): number | undefined {
  for (let at = 0; at < source.length; at = skip(source, at)) {
    if (source[at] === '(') return at + 1;
    if (source[at] === '[') at = endOfBrackets(source, at);
  }
  return undefined;
}

/** Splits the parameter list at its commas, and removes comments. */
function splitParameters(source: string, start: number): string[] {
  const parts: string[] = [];
  let part = '';
  for (let at = start; at < source.length;) {
    const char = source[at]!;
    if (char === ')' || char === ',') {
      if (part.trim() !== '') parts.push(part.trim());
      if (char === ')') return parts;
      part = '';
      at++;
      continue;
    }

    const next = OPENING.includes(char) ? endOfBrackets(source, at) + 1 : skip(source, at);
    if (!isComment(source, at)) part += source.slice(at, next);
    at = next;
  }
  return parts;
}

function toParameter(text: string): Parameter {
  const rest = text.startsWith('...');
  const declaration = rest ? text.slice(3) : text;
  const name = declaration.split('=', 1)[0]!.trim();
  return { name: IDENTIFIER.test(name) ? name : undefined, rest };
}

/** Returns the index of the closing bracket that matches the opening bracket at `at`. */
function endOfBrackets(source: string, at: number): number {
  let depth = 0;
  for (; at < source.length; at = skip(source, at)) {
    if (OPENING.includes(source[at]!)) {
      depth++;
    } else if (CLOSING.includes(source[at]!)) {
      depth--;
      if (depth === 0) return at;
    }
  }
  return source.length;
}

/** Returns the index after the token at `at`: a comment, a string, a regular expression, or a single character. */
function skip(source: string, at: number): number {
  if (source.startsWith('//', at)) return indexAfter(source, '\n', at);
  if (source.startsWith('/*', at)) return indexAfter(source, '*/', at + 2);

  const mayBeRegExp = source[at] === '/' && /[=([{,:;?!&|>]\s*$/.test(source.slice(0, at));
  if (mayBeRegExp) {
    REG_EXP.lastIndex = at;
    if (REG_EXP.test(source)) return REG_EXP.lastIndex; // otherwise it is a division
  }

  const quote = source[at]!;
  if (quote !== '"' && quote !== "'" && quote !== '`') return at + 1;
  for (let i = at + 1; i < source.length; i++) {
    if (source[i] === '\\') i++;
    else if (source[i] === quote) return i + 1;
    else if (quote === '`' && source.startsWith('${', i)) i = endOfBrackets(source, i + 1);
  }
  return source.length;
}

function isComment(source: string, at: number): boolean {
  return source.startsWith('//', at) || source.startsWith('/*', at);
}

function indexAfter(source: string, text: string, from: number): number {
  const index = source.indexOf(text, from);
  return index < 0 ? source.length : index + text.length;
}
