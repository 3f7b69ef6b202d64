import { ConflictException, type INestApplicationContext, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MongooseModule, getConnectionToken, getModelToken } from '@nestjs/mongoose';
import { type Connection, type Model, Schema } from 'mongoose';
import { LockLostError, LockService, getLockBackendToken } from 'nestlock';
import { type ReplicaSet, startReplicaSet } from '../../support/servers/mongodb';
import { whereMongoRuns } from '../../support/servers/mongodb-program';
import { until } from '../../support/servers/until';
import { readPage } from '../../docs/pages';
import { runFile } from '../../docs/run';

const page = readPage('docs/backends/mongodb.md');

interface Bookings {
  book(event: string, seats: number, customer: string): Promise<void>;
}

/** Returns a function whose promises all resolve once the function has been called `count` times. */
function barrier(count: number): () => Promise<unknown> {
  let arrived = 0;
  return () => {
    arrived++;
    return until('all callers', () => arrived >= count);
  };
}

whereMongoRuns(describe)('the MongoDB page, on a replica set', () => {
  const { BookingService } = runFile(page, 'src/booking.service.ts');
  let set: ReplicaSet;
  let apps: INestApplicationContext[] = [];
  let connection: Connection;
  let locks: LockService;
  let otherLocks: LockService;
  let beforeTicketIsSaved: () => unknown;

  /** Creates the `BookingService` from the MongoDB documentation page, after replacing parts of its source. */
  function editedService(replacements: Record<string, string>): Bookings {
    const edited = runFile(page, 'src/booking.service.ts', replacements);
    return new edited['BookingService'](locks, connection.model('Ticket'), connection.model('Invoice'));
  }

  /** Starts an application with the `AppModule` and `BookingService` from the MongoDB documentation page. */
  async function boot(): Promise<INestApplicationContext> {
    const { AppModule } = runFile(page, 'src/app.module.ts', { 'mongodb://user:password@db1,db2,db3/app': set.url });
    const models = MongooseModule.forFeature([
      {
        name: 'Ticket',
        schema: new Schema({ event: String }).pre('save', async () => void (await beforeTicketIsSaved())),
      },
      { name: 'Invoice', schema: new Schema({ customer: String }) },
    ]);
    @Module({ imports: [AppModule as Type, models], providers: [BookingService as Type] })
    class Instance {}
    const app = await NestFactory.createApplicationContext(Instance, { logger: false, abortOnError: false });
    for (const name of ['Ticket', 'Invoice']) await app.get<Model<object>>(getModelToken(name)).init();
    return app;
  }

  const count = (collection: string, filter: object): Promise<number> =>
    connection.collection(collection).countDocuments(filter);

  beforeAll(async () => {
    set = await startReplicaSet({ size: 1 });
    apps = [await boot(), await boot()];
    connection = apps[0]!.get(getConnectionToken());
    [locks, otherLocks] = [apps[0]!.get(LockService), apps[1]!.get(LockService)];
  });
  beforeEach(() => {
    beforeTicketIsSaved = () => undefined;
  });
  afterAll(async () => {
    for (const app of apps) await app.close();
    await set?.stop();
  });

  it('stores the documented fields in the database of the injected Mongoose connection', async () => {
    expect(apps[0]!.get<{ name: string }>(getLockBackendToken()).name).toBe('mongodb');
    await locks.once('stored', async () => expect(await otherLocks.tryAcquire('stored')).toBeNull(), {
      remember: '1h',
    });
    const stored = await connection.collection<{ _id: string }>('nestlock').findOne({ _id: /^lease:.*stored$/ });
    const { rows } = readPage('docs/internals/mongodb.md').tables.find((table) => table.rows[0]![0] === 'field')!;
    const documented = rows.slice(1).flatMap(([cell]) => cell!.match(/\w+/g) ?? []);
    expect(documented).toEqual(expect.arrayContaining(Object.keys(stored!)));
  });

  describe('a lock around a transaction', () => {
    it('sells each seat once', async () => {
      const services = [...apps, ...apps, ...apps].map((app) => app.get<Bookings>(BookingService));
      const outcomes = await Promise.allSettled(services.map((service) => service.book('opera', 2, 'ada')));
      const refusal = { status: 'rejected', reason: expect.any(ConflictException) };
      expect(outcomes.filter(({ status }) => status === 'rejected')).toEqual(Array(4).fill(refusal));
      expect([await count('tickets', { event: 'opera' }), await count('invoices', { customer: 'ada' })]).toEqual([
        2, 2,
      ]);
    });

    it('is necessary, because the transaction alone oversells', async () => {
      const service = editedService({ '`event:${event}`': 'customer' });
      beforeTicketIsSaved = barrier(2);
      await Promise.all(['bob', 'eve'].map((customer) => service.book('ballet', 1, customer)));
      expect(await count('tickets', { event: 'ballet' })).toBe(2);
    });

    it('aborts the transaction if the lock was lost', async () => {
      const service = editedService({ '}),\n    );': '}), { maxHold: 100 });' });
      beforeTicketIsSaved = () => {
        const lock = locks.current();
        return until('the loss of the lock', () => lock?.held === false);
      };
      await expect(service.book('circus', 1, 'joe')).rejects.toThrow(LockLostError);
      expect([await count('tickets', { event: 'circus' }), await count('invoices', { customer: 'joe' })]).toEqual([
        0, 0,
      ]);
    });
  });

  it.each([
    ['the driver', () => set.members[0]!.client.db().collection('accounts')],
    ['Mongoose', () => connection.model('Account', new Schema({ _id: String, balance: Number, fence: BigInt }))],
  ])('fencing with %s rejects a stale holder after the next holder has read', async (id, open) => {
    const { readBalance, writeBalance } = runFile(page, 'src/account.ts');
    const accounts = open();
    const stored = connection.collection<{ _id: string; balance: number }>('accounts');
    await stored.insertOne({ _id: id, balance: 100 });
    const stale = await locks.acquire(id, { ttl: '1h' });
    expect(await readBalance(accounts, id, stale)).toBe(100);
    await connection.collection('nestlock').deleteMany({}); // simulates an operator who deletes all locks
    await otherLocks.run(id, async (lock) => {
      expect(stale.held).toBe(true);
      const balance = await readBalance(accounts, id, lock);
      await expect(writeBalance(accounts, id, 70, stale)).rejects.toThrow('newer fencing token');
      await expect(readBalance(accounts, id, stale)).rejects.toThrow('newer fencing token');
      await writeBalance(accounts, id, balance + 5, lock);
    });
    await stale.release();
    expect(await stored.findOne({ _id: id, fence: { $type: 'long' } })).toMatchObject({ balance: 105 });
  });
});
