import { Body, Controller, Get, Post, UseGuards } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import type { Cart } from './cart.interface';
import { CartService } from './cart.service';
import { Customer } from './customer.decorator';
import { CustomerGuard } from './customer.guard';
import { CartItemDto } from './dto/cart-item.dto';

@Controller('cart')
@UseGuards(CustomerGuard)
export class CartController {
  constructor(private readonly carts: CartService) {}

  @Get()
  get(@Customer() customer: string): Promise<Cart> {
    return this.carts.get(customer);
  }

  /**
   * Adds an item under a lock per customer, so that concurrent requests lose no item. The key is read from the request,
   * and the guard runs before the lock is acquired.
   */
  @Post('items')
  @DistributedLock('cart:{req.user.id}')
  async add(@Customer() customer: string, @Body() item: CartItemDto): Promise<Cart> {
    return this.carts.add(customer, item);
  }
}
