import { Injectable } from '@nestjs/common';
import type { Cart } from '../cart/cart.interface';
import { readJson, writeJson } from './json-files';

/** Stores each cart in its own file. */
@Injectable()
export class CartRepository {
  find(customer: string): Promise<Cart | undefined> {
    return readJson(fileName(customer));
  }

  save(customer: string, cart: Cart): Promise<void> {
    return writeJson(fileName(customer), cart);
  }
}

/** Encodes the ID, because "Ada" and "ada" have different locks and must not share a file on a case-insensitive disk. */
function fileName(customer: string): string {
  return `cart-${Buffer.from(customer).toString('hex')}.json`;
}
