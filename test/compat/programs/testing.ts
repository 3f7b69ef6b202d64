// An application's tests that use the test doubles of nestlock/testing.
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  DistributedLock,
  getLockBackendToken,
  getLockServiceToken,
  LockModule,
  LockService,
  memoryBackend,
} from 'nestlock';
import { attachLocks, FakeClock, LockTestingModule, TestLockBackend } from 'nestlock/testing';
import { outcome, type Questions } from '../program';

@Injectable()
class Tickets {
  whilePaying: () => unknown = () => 'paid';

  @DistributedLock('event:{event}')
  async reserve(event: string): Promise<unknown> {
    return [event, await this.whilePaying()];
  }
}

async function setUp() {
  const clock = new FakeClock();
  const imports = [LockTestingModule.forRoot({ clock, waitTimeout: '10s' })];
  const module = await Test.createTestingModule({ imports, providers: [Tickets] }).compile();
  await module.init();
  return { clock, backend: module.get(TestLockBackend), tickets: module.get(Tickets) };
}

export const questions: Questions = {
  'a busy lock': async () => {
    const { clock, backend, tickets } = await setUp();
    const release = await backend.holdElsewhere('event:opera', { mode: 'shared', permits: 2 });
    const reserved = outcome(() => tickets.reserve('opera'));
    await clock.advance(10_000);
    await release();
    return [await reserved, await tickets.reserve('opera'), backend.acquired('event:opera').length];
  },
  'a store that is down': async () => {
    const { backend, tickets } = await setUp();
    backend.goDown();
    const refused = await outcome(() => tickets.reserve('opera'));
    backend.comeUp();
    return [refused, await tickets.reserve('opera')];
  },
  'a lock that is lost, or expires': async () => {
    const { backend, tickets } = await setUp();
    tickets.whilePaying = () => backend.lose('event:opera');
    const lost = await outcome(() => tickets.reserve('opera'));
    tickets.whilePaying = () => backend.expire('event:opera');
    return [lost, await outcome(() => tickets.reserve('opera'))];
  },
  'an application whose backend is overridden': async () => {
    const module = await Test.createTestingModule({ imports: [LockModule.forRoot()], providers: [Tickets] })
      .overrideProvider(getLockBackendToken())
      .useValue(new TestLockBackend())
      .compile();
    await module.init();
    const isSame = module.get(LockService) === module.get<LockService>(getLockServiceToken());
    return [isSame, await module.get(Tickets).reserve('opera')];
  },
  'an object that was made with new': () =>
    attachLocks(new Tickets(), new LockService({ backend: memoryBackend() })).reserve('opera'),
  'an object with a mock of the service': () => {
    const mock = { run: (key: unknown, work: (lock: never) => unknown) => [key, work({} as never)] };
    return attachLocks(new Tickets(), mock as unknown as LockService).reserve('opera');
  },
};
