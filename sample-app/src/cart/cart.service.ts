import { Injectable } from '@nestjs/common';
import { CartRepository } from '../storage/cart.repository';
import type { Cart } from './cart.interface';
import type { CartItemDto } from './dto/cart-item.dto';

@Injectable()
export class CartService {
  constructor(private readonly carts: CartRepository) {}

  async get(customer: string): Promise<Cart> {
    return (await this.carts.find(customer)) ?? { items: [] };
  }

  /** Reads the cart, adds the item and writes the cart back. The caller must hold the cart's lock. */
  async add(customer: string, item: CartItemDto): Promise<Cart> {
    const cart = await this.get(customer);
    const changed = { items: [...cart.items, item] };
    await this.carts.save(customer, changed);
    return changed;
  }
}
