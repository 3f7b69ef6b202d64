// Sends several spellings of one id to two instances of each shipment route in the manual.
import type { Type } from '@nestjs/common';
import { serve } from '../nest/support';
import { load, locked, postgres } from './examples';
import { blockWith } from './pages';

const UUID = '9b2f6c1e-7d4a-4c3b-8e5f-0a1b2c3d4e5f';
const INTEGERS = { type: 'int', spellings: ['7', '07', '007', '+7', '%207'] };
const UUIDS = { type: 'uuid', spellings: [UUID, UUID.toUpperCase(), UUID.replaceAll('-', ''), `%7B${UUID}%7D`] };

async function book(id: string): Promise<void> {
  const [order] = await postgres.query(`SELECT shipments, pg_sleep(0.3) FROM orders WHERE id = '${id}'`);
  if (order!['shipments'] > 0) return;
  await postgres.query(`UPDATE orders SET shipments = shipments + 1 WHERE id = '${id}'`);
}

it.each([
  { page: 'README.md', controller: 'OrdersController', ...INTEGERS },
  { page: 'docs/guide/decorator.md', controller: 'OrdersController', ...INTEGERS },
  { page: 'docs/guide/keys.md', controller: 'ShipmentsController', ...UUIDS },
])('$page ships an order once', async ({ page, controller, type, spellings }) => {
  await postgres.query('DROP TABLE IF EXISTS orders');
  await postgres.query(`CREATE TABLE orders AS SELECT '${spellings[0]}'::${type} AS id, 0 AS shipments`);
  const block = blockWith(page, controller);
  const [signature] = /async ship\(.*\) \{/.exec(block.text)!;
  const loaded = await load(block, { [signature]: `${signature} await require('book')(id);` }, { modules: { book } });
  const start = () => serve({ imports: [locked({ waitTimeout: '1m' })], controllers: [loaded[controller] as Type] });
  const instances = [await start(), await start()];

  const ship = (id: string, i: number) => fetch(`${instances[i % 2]!.url}/orders/${id}/shipment`, { method: 'POST' });
  const responses = await Promise.all(spellings.map(ship));

  expect(await postgres.query('SELECT shipments FROM orders')).toEqual([{ shipments: 1 }]);
  expect(responses.slice(0, 2).map(({ status }) => status)).toEqual([201, 201]);
});
