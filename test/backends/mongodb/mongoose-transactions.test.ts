// Locks near the transactions that Mongoose keeps in the async context, with its option `transactionAsyncLocalStorage`.
import { AsyncLocalStorage } from 'node:async_hooks';
import { Injectable } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import mongoose, { type Connection, Schema } from 'mongoose';
import { DistributedLock } from 'nestlock';
import { boot, lockModule, log } from '../../nest/support';
import { type ReplicaSet, startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { until } from '../../support/servers/until';

const REFUSAL = { code: 'LOCK_CONFIG', message: expect.stringContaining('inside an open transaction') };

type Work = () => Promise<unknown>;

@Injectable()
class Shipping {
  @DistributedLock('shipping')
  async ship(work: Work) {
    await work();
  }

  @OnEvent('paid')
  async onPaid(work: Work) {
    await this.ship(work);
  }
}

whereMongoRuns(describe)("with Mongoose's transactionAsyncLocalStorage", () => {
  let set: ReplicaSet;

  beforeAll(async () => {
    mongoose.set('transactionAsyncLocalStorage', true);
    set = await startReplicaSet();
  });
  afterAll(() => set?.stop());

  async function start() {
    const imports = [MongooseModule.forRoot(set.url), EventEmitterModule.forRoot(), lockModule({ waitTimeout: '5m' })];
    const app = await boot({ imports, providers: [Shipping] });
    const connection = app.get<Connection>(getConnectionToken());

    const Shipment = connection.model('Shipment', new Schema({ attempt: Number }));
    await Shipment.init();
    await Shipment.deleteMany();
    const attempts = async (): Promise<unknown[]> => (await Shipment.find()).map(({ attempt }) => attempt);
    const store = (attempt = 1): Promise<unknown> => Shipment.create({ attempt });
    return { connection, store, attempts, shipping: app.get(Shipping), events: app.get(EventEmitter2) };
  }

  it('a lock that the transaction awaits is refused', async () => {
    const { connection, shipping, store } = await start();

    await expect(connection.transaction(() => shipping.ship(store))).rejects.toMatchObject(REFUSAL);
  });

  it('a lock around the transaction runs, and so does one from its timer', async () => {
    const { connection, shipping, store, attempts } = await start();
    await shipping.ship(() => connection.transaction(() => store(1)));

    const later = await connection.transaction(async () => AsyncLocalStorage.snapshot());
    await later(() => shipping.ship(() => store(2)));
    expect(await attempts()).toEqual([1, 2]);
  });

  it('only the event of the attempt that commits is handled', async () => {
    const { connection, events, store, attempts } = await start();
    let count = 0;
    await connection.transaction(async () => {
      const attempt = ++count;
      await store(0);
      events.emit('paid', () => store(attempt));
      if (attempt > 1) return;

      const conflict = new mongoose.mongo.MongoError('Write conflict');
      conflict.addErrorLabel('TransientTransactionError');
      throw conflict;
    });

    await until('the shipment', async () => (await attempts()).length === 2);
    expect(await attempts()).toEqual([0, 2]);
    expect(log.errors).toEqual([expect.stringContaining('was rolled back')]);
  });
});
