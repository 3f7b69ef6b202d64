// The shop's routes, which the guides describe without code.
import { Controller, Inject, Param, Post, type Type, UseInterceptors } from '@nestjs/common';
import { LockInterceptor } from 'nestlock';
import { readPage } from '../pages';

/** Returns the interceptors that the production checklist tells you to add if you set `globalInterceptor: false`. */
function interceptorsOfChecklist(): Type[] {
  const items = readPage('docs/production.md').text.split('\n- ');
  const advice = items.find((item) => item.includes('globalInterceptor: false'))!;
  return advice.includes('`LockInterceptor`') ? [LockInterceptor] : [];
}

export function shopController(CheckoutService: Type, SyncJob: Type): Type {
  @Controller()
  class ShopController {
    constructor(
      @Inject(CheckoutService) private readonly shop: { checkout(productId: string): Promise<unknown> },
      @Inject(SyncJob) private readonly job: { sync(tenant: string): Promise<void> },
    ) {}

    @Post('checkout/:productId')
    checkout(@Param('productId') productId: string) {
      return this.shop.checkout(productId);
    }

    @Post('sync')
    sync() {
      return this.job.sync('north');
    }

    @Post('sync-with-interceptor')
    @UseInterceptors(...interceptorsOfChecklist())
    syncWithInterceptor() {
      return this.job.sync('south');
    }
  }
  return ShopController;
}
