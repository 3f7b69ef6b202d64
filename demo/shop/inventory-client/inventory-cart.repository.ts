import { Injectable, NotFoundException } from '@nestjs/common';
import { LockService } from 'nestlock';
import type { Cart } from '../../../sample-app/src/cart/cart.interface';
import type { CartRepository } from '../../../sample-app/src/storage/cart.repository';
import { InventoryClient } from './inventory.client';

/** Stores the carts in the inventory. Sends the fencing token of the current lock with each request. */
@Injectable()
export class InventoryCartRepository implements CartRepository {
  constructor(
    private readonly inventory: InventoryClient,
    private readonly locks: LockService,
  ) {}

  async find(customer: string): Promise<Cart | undefined> {
    try {
      return await this.inventory.get<Cart>(['carts', customer], this.locks.current());
    } catch (error) {
      if (error instanceof NotFoundException) return undefined;
      throw error;
    }
  }

  save(customer: string, cart: Cart): Promise<void> {
    return this.inventory.put(['carts', customer], cart, this.locks.current());
  }
}
