import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { hostname } from 'node:os';
import { Injectable } from '@nestjs/common';
import { DistributedLock, Leader, type LockEvent, LockService } from 'nestlock';
import { until } from '../support/servers/until';
import { boot, lockModule } from './support';

@Injectable()
class Orders {
  constructor(private readonly locks: LockService) {}

  @DistributedLock('order:{id}')
  async pay(id: number) {
    return this.locks.inspect(`order:${id}`);
  }

  @DistributedLock((id: number) => `refund:${id}`)
  async refund(id: number) {
    return this.locks.inspect(`refund:${id}`);
  }

  @Leader('relay')
  async relay() {}
}

it('the label of a holder contains its method, and events have the key template or the method as name', async () => {
  const names: unknown[] = [];
  const note = (message: unknown): void => void names.push((message as LockEvent).name);
  subscribe('nestlock:acquire', note);
  try {
    const app = await boot({ imports: [lockModule()], providers: [Orders] });
    await until('the leader', () => names.length > 0);
    const orders = app.get(Orders);
    const labels = [await orders.pay(7), await orders.refund(7)].map(({ holders }) => holders[0]!.label);
    expect(labels).toEqual(['Orders.pay', 'Orders.refund'].map((method) => `${hostname()}/${process.pid}/${method}`));
    expect(names).toEqual(['relay', 'order:{id}', 'Orders.refund']);
  } finally {
    unsubscribe('nestlock:acquire', note);
  }
});
