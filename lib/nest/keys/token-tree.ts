import jsTokens from 'js-tokens';

/** A JavaScript token. An opening bracket contains all tokens up to its closing bracket. */
export interface TokenNode {
  readonly text: string;
  /** Whether the token is an identifier or a keyword. */
  readonly isName: boolean;
  /** Whether whitespace or a comment precedes the token. */
  readonly followsSpace: boolean;
  readonly children: readonly TokenNode[];
}

const SPACE_TYPES = ['WhiteSpace', 'LineTerminatorSequence', 'SingleLineComment', 'MultiLineComment'];
const OPENING = ['(', '[', '{'];
const CLOSING = [')', ']', '}'];

/** Matches the dot before a property whose name may be a keyword. Does not match the dots of `...rest`. */
const PROPERTY_DOT = /(?<!\.)\.(?=[a-z])/g;

/**
 * Returns the outermost tokens of JavaScript source, without whitespace and comments.
 * Renames accessed properties, because js-tokens 9 reads the slash in `counts.new / total` as a regular expression.
 */
export function tokenTreeOf(source: string): readonly TokenNode[] {
  const outermost: TokenNode[] = [];
  const openBrackets: TokenNode[][] = [];
  let followsSpace = false;

  for (const { type, value: text } of jsTokens(source.replace(PROPERTY_DOT, '._'))) {
    if (SPACE_TYPES.includes(type)) {
      followsSpace = true;
      continue;
    }

    if (CLOSING.includes(text) || type === 'TemplateTail') {
      openBrackets.pop();
    } else {
      const siblings = openBrackets.at(-1) ?? outermost;
      const children: TokenNode[] = [];
      siblings.push({ text, isName: type === 'IdentifierName', followsSpace, children });
      if (OPENING.includes(text) || type === 'TemplateHead') openBrackets.push(children);
    }
    followsSpace = false;
  }
  return outermost;
}
