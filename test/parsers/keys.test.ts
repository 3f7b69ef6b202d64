import { keyOfRow, rowName } from '../../lib/backends/kit/row-names';
import { LockKeyError } from '../../lib/core/errors';
import { compileKey } from '../../lib/nest/keys/method-key';
import { fc } from '../support/properties';
import { anyText, expectOnly, hideWarnings, rejectionOf, textOf } from './support';

hideWarnings();

function method(id: unknown, order: unknown): unknown {
  return [id, order];
}

const compile = (template: string) => compileKey(template, { method, target: {}, property: 'pay' }, 'Orders.pay');

describe('a key template', () => {
  const values = fc.oneof(anyText, textOf(['{id}', '$&', '{', '}', 'undefined']), fc.integer(), fc.bigInt());
  const literals = textOf('ab:/-_.é');
  const templates = textOf([..."{}{}.[]?'$: 01", 'id', 'order', '{id}', '{order.']);

  it('inserts each value unchanged, in every spelling of its placeholder', async () => {
    const first = fc.constantFrom('{id}', '{0}', '{ id }');
    const second = fc.constantFrom('{order.items.0}', '{1.items[0]}', "{order['items'][0]}", '{order?.items[0]}');
    await fc.assert(
      fc.property(literals, first, second, values, values, (literal, idPath, itemPath, id, item) => {
        const keyOf = compile(literal + idPath + literal + itemPath);
        expect(keyOf({}, [id, { items: [item] }])).toBe(`${literal}${id}${literal}${item}`);
      }),
    );
  });

  it('rejects a value that unrelated calls would share', async () => {
    const missing = fc.oneof(fc.constantFrom(undefined, null, '', NaN, [], new Date(NaN)), fc.object({ maxDepth: 1 }));
    const keyOf = compile('order:{id}');
    await fc.assert(fc.property(missing, (value) => expect(() => keyOf({}, [value])).toThrow(LockKeyError)));
  });

  it('is rejected with LockKeyError, or leaves no placeholder in the key', async () => {
    await fc.assert(
      fc.property(templates, (template) => {
        const key = () => compile(template)({}, ['7', { id: '8' }]);
        expectOnly(LockKeyError, key);
        if (!rejectionOf(key)) expect(key()).not.toMatch(/[{}]|undefined/);
      }),
    );
  });
});

it('a row name needs no escaping in SQL, and decodes to its key', async () => {
  await fc.assert(
    fc.property(fc.oneof(anyText, textOf("'\\%~ 2a")), (key) => {
      const name = rowName('lease', key);
      expect(name).not.toMatch(/['\\]|[^ -~]/);
      expect(keyOfRow(name)).toBe(key);
    }),
  );
});
