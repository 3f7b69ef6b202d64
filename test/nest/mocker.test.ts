import { Injectable } from '@nestjs/common';
import { type MockFactory, Test } from '@nestjs/testing';
import { ModuleMocker } from 'jest-mock';
import { DistributedLock } from 'nestlock';
import { LockTestingModule, TestLockBackend } from 'nestlock/testing';

@Injectable()
class Payments {
  async pay() {
    return 'paid';
  }
}

@Injectable()
class Tickets {
  most = 0;
  private inside = 0;
  constructor(private readonly payments: Payments) {}

  @DistributedLock('event:{id}')
  async reserve(id: string) {
    this.most = Math.max(this.most, ++this.inside);
    await this.payments.pay();
    this.inside--;
    return id;
  }
}

const mocker = new ModuleMocker(globalThis);

/** Creates a mock that has every property, like `createMock()` and `mock()` of popular mocking packages. */
const deepMock = (): object =>
  new Proxy(jest.fn(), { get: (_, name) => (name === 'then' ? undefined : deepMock()), apply: () => undefined });

const MOCKERS: [string, MockFactory][] = [
  ['deep mocks', deepMock],
  ['a plain object for everything', () => ({ pay: jest.fn() })],
  [
    'mocks of classes only, as in the documentation of Nest',
    (token) => {
      if (typeof token !== 'function') return undefined;
      const Mock = mocker.generateFromMetadata(mocker.getMetadata(token)!) as unknown as new () => object;
      return new Mock();
    },
  ],
];

describe.each(MOCKERS)('with useMocker and %s', (_, factory) => {
  it('locked methods run under locks in memory', async () => {
    const module = await Test.createTestingModule({ providers: [Tickets] })
      .useMocker(factory)
      .compile();
    const tickets = module.get(Tickets);
    expect(await Promise.all([tickets.reserve('7'), tickets.reserve('7')])).toEqual(['7', '7']);
    expect(tickets.most).toBe(1);
  });

  it('locked methods use LockTestingModule if it is imported', async () => {
    const imports = [LockTestingModule.forRoot()];
    const module = await Test.createTestingModule({ imports, providers: [Tickets] })
      .useMocker(factory)
      .compile();
    expect(await module.get(Tickets).reserve('7')).toBe('7');
    expect(module.get(TestLockBackend).acquired('event:7')).toHaveLength(1);
  });
});
