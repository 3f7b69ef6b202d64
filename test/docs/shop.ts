import type { EntityManager } from 'typeorm';
import { type Block, example } from './pages';
import { run } from './run';

/**
 * Loads the files that the root module of typeorm.md imports, by their import paths.
 *
 * @param checkout - the block that declares `CheckoutService`
 * @param afterSale - runs at the end of each sale, before the commit
 */
export async function loadShop(checkout: Block, afterSale: () => unknown) {
  const shop = await run(example('typeorm', 'src/shop.ts'));
  const sell = async (manager: EntityManager, productId: string): Promise<unknown> => {
    const purchase: unknown = await shop['sell'](manager, productId);
    await afterSale();
    return purchase;
  };

  const modules = { './shop.js': { ...shop, sell } };
  const service = await run(checkout, { modules });
  return { ...modules, './checkout.service.js': service };
}
