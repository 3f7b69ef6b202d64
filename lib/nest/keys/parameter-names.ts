import { type TokenNode, tokenTreeOf } from './token-tree';

export interface Parameter {
  /**
   * `undefined` if the parameter is destructured, or if its name is unreliable because a minifier may have renamed it.
   */
  readonly name: string | undefined;
  readonly rest: boolean;
}

/** The tokens that can stand between `static` or `function` and a name. */
const MODIFIERS = ['async', '*', 'get', 'set'];

/** The last parsed class. The decorators of a class run one after the other, so one entry is enough. */
let lastClass: { readonly source: string; readonly body: readonly TokenNode[] } | undefined;

/**
 * Parses the parameters from a function's source.
 * Returns `undefined` for native functions, bound functions and proxies.
 */
export function parametersOf(method: (...args: never[]) => unknown): readonly Parameter[] | undefined {
  const source = Function.prototype.toString.call(method);
  if (/\{\s*\[native code\]\s*\}\s*$/.test(source)) return undefined;

  const tokens = tokenTreeOf(source);
  const at = tokens.findIndex(({ text }) => text === '(' || text === '=>');
  if (at < 0) return undefined;

  const lacksParentheses = tokens[at]!.text === '=>'; // as in `id => …`
  return lacksParentheses ? [{ name: tokens[at - 1]!.text, rest: false }] : parametersAt(tokens, at);
}

/** Parses a method's parameters from the source of its class. Needed when another decorator has wrapped the method. */
export function declaredParametersOf(owner: object, name: string | symbol): readonly Parameter[] | undefined {
  if (typeof owner.constructor !== 'function') return undefined;

  const source = Function.prototype.toString.call(owner.constructor);
  if (lastClass?.source !== source) lastClass = { source, body: tokenTreeOf(source).at(-1)!.children };

  const { body } = lastClass;
  const at = body.findIndex(({ text }, index) => text === name && isInstanceMethod(body, index));
  return at < 0 ? undefined : parametersAt(body, at + 1);
}

/** Checks that the name at `at` declares an instance method, and not a static method or a function in a field. */
function isInstanceMethod(body: readonly TokenNode[], at: number): boolean {
  const isDeclaration = body[at + 1]?.text === '(' && body[at + 2]?.text === '{';
  if (!isDeclaration) return false;

  const preceding = body.slice(0, at).filter(({ text }) => !MODIFIERS.includes(text));
  const keyword = preceding.at(-1)?.text;
  return keyword !== 'static' && keyword !== 'function';
}

/**
 * Parses the parameter list at `at`. Drops single-letter names if the code is minified, that is, if no space
 * follows the list.
 */
function parametersAt(tokens: readonly TokenNode[], at: number): Parameter[] {
  const isMinified = tokens[at + 1]?.followsSpace === false;

  return splitAtCommas(tokens[at]!.children).map(([first, second]) => {
    const rest = first!.text === '...';
    const { text, isName } = rest ? second! : first!;
    const mayBeRenamed = isMinified && text.length === 1;
    return { name: isName && !mayBeRenamed ? text : undefined, rest };
  });
}

function splitAtCommas(tokens: readonly TokenNode[]): TokenNode[][] {
  const parts: TokenNode[][] = [[]];
  for (const token of tokens) {
    if (token.text === ',') parts.push([]);
    else parts.at(-1)!.push(token);
  }
  return parts.filter((part) => part.length > 0);
}
