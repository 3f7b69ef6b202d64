// A user's end-to-end test, which open-handles.test.ts runs with `jest --detectOpenHandles`.
import { Controller, Get } from '@nestjs/common';
import { DistributedLock, LockModule, LockService, memoryBackend } from 'nestlock';
import { lastValueFrom, of } from 'rxjs';
import { contended, get, serve } from '../../nest/support';
import { type BackendChoice, makeBackend } from '../../support/processes/backend-choice';

const choices = JSON.parse(process.env['BACKENDS']!) as BackendChoice[];
const factories = [memoryBackend, ...choices.map((choice) => () => makeBackend(choice))];

/** Keeps objects from the garbage collector, as the variables of a test file do. Jest reports no collected resource. */
const retained: unknown[] = [];
Object.assign(globalThis, { retained });

@Controller()
class Orders {
  @Get()
  @DistributedLock('order')
  async pay() {
    return 'paid';
  }

  @DistributedLock('prices')
  async prices() {
    return of(1);
  }
}

it.each(factories)('an application uses backend %#, and closes', async (createBackend) => {
  const locks = LockModule.forRoot({ backend: createBackend(), waitTimeout: '1m' });
  const { app, url } = await serve({ imports: [locks], controllers: [Orders] });

  const lock = await app.get(LockService).acquire('order');
  const isWaiting = contended('nestlock:order');
  const { answer } = get(url);
  await isWaiting;
  await lock.release();
  expect((await answer).text).toBe('paid');

  const prices = await app.get(Orders).prices();
  expect(await lastValueFrom(prices)).toBe(1);

  retained.push(app, lock, lock.signal, prices);
});
