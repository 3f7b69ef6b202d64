import { declaredParametersOf, parametersOf } from '../../lib/nest/keys/parameter-names';
import { fc } from '../support/properties';
import { textOf } from './support';

const punctuation = textOf('\'"`/\\(){}[]*,$a ');
const escaped = punctuation.map((text) => text.replace(/[/\\(){}[\]*`$]/g, '\\$&'));

const keywords = fc.constantFrom('new', 'default', 'delete', 'return', 'yield', 'case', 'for', 'with', 'if', 'in');
const afterProperty = fc.constantFrom('', '++', '(1)', ' /* a comment */');

/** Expressions whose text looks like the start or end of other syntax. */
const expressions = fc.oneof(
  fc.tuple(keywords, afterProperty).map(([keyword, after]) => `round(counts.${keyword}${after} / total)`),
  punctuation.map((text) => JSON.stringify(text)),
  escaped.map((text) => `/${text}/`),
  escaped.map((text) => `/[/${text}]/g`),
  escaped.map((text) => `\`${text}\${(1, { a: \`${text}\` })}${text}\${2, 3}\``),
  punctuation.map((text) => `1 // ${text}\n`),
  punctuation.map((text) => `1 /* ${text.replaceAll('*', '')} */`),
);

/** Returns one of the templates, with an expression in place of `VALUE`. */
function withExpression(...templates: string[]): fc.Arbitrary<string> {
  const pairs = fc.tuple(fc.constantFrom(...templates), expressions);
  return pairs.map(([template, expression]) => template.replace('VALUE', () => expression));
}

const member = withExpression(
  'other() { return VALUE; }',
  'other(x = VALUE) {}',
  'other(x) { return x / 2 + f(VALUE) / 2 + x++ / 2 + x.in / 2 + x[0] / 2; }',
  'other(x) { if (x) VALUE; }',
  'other(x) { for (;;) {} VALUE; }',
  'async *other(x) { yield VALUE; await typeof x; }',
  'other(x) { switch (x) { case VALUE: { break; } } }',
  'delete(x) { return { pay(wrong) { return VALUE; } }; }',
  'field = [ // a comment\n VALUE ];',
  'field = (wrong) => VALUE;',
  'field = async function pay(wrong) { VALUE; };',
  'field = class { pay(wrong) { VALUE; } };',
  'static { if (false) VALUE; }',
  'static pay(wrong) { VALUE; }',
  'static async *pay(wrong) { VALUE; }',
  'static set pay(wrong) { VALUE; }',
);
const members = fc.array(member, { maxLength: 4 }).map((list) => list.join('\n'));

const names = fc.uniqueArray(fc.constantFrom<string>('id', 'body', '$el', '_', 'größe', 'async', 'of', 'get'), {
  maxLength: 4,
});
const declaration = withExpression('NAME', 'NAME = VALUE', 'NAME = (x, y) => VALUE', '{ NAME = VALUE }', '[, NAME]');

/** The source of a parameter list, and its expected parameters. */
const signatures = fc
  .tuple(names, fc.array(declaration, { minLength: 4, maxLength: 4 }), fc.boolean())
  .map(([chosen, declarations, hasRest]) => {
    const sources = chosen.map((name, i) => declarations[i]!.replace('NAME', () => name));
    const expected = chosen.map((name, i) => ({ name: sources[i]!.startsWith(name) ? name : undefined, rest: false }));
    if (hasRest) {
      sources.push('...others');
      expected.push({ name: 'others', rest: true });
    }
    return { source: sources.join(', '), expected };
  });

function prototypeOf(body: string): { readonly pay: () => void } {
  return new Function(`return class extends Object { ${body} }`)().prototype;
}

it('the parameters of a method do not depend on their default values', async () => {
  await fc.assert(
    fc.property(signatures, ({ source, expected }) => {
      expect(parametersOf(prototypeOf(`async pay(${source}) {}`).pay)).toEqual(expected);
    }),
  );
});

it('the parameters of a wrapped method do not depend on the other members of its class', async () => {
  await fc.assert(
    fc.property(members, signatures, members, (before, { source, expected }, after) => {
      const prototype = prototypeOf(`#pay(wrong) {} ${before} async pay(${source}) {} ${after}`);
      expect(declaredParametersOf(prototype, 'pay')).toEqual(expected);
    }),
  );
});
