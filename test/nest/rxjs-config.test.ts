import { Controller, Get } from '@nestjs/common';
import { DistributedLock, LockModule, LockService, memoryBackend } from 'nestlock';
import { config } from 'rxjs';
import { serve } from './support';

afterEach(() => {
  config.useDeprecatedNextContext = false;
});

it("a locked route answers and releases its lock with RxJS's useDeprecatedNextContext", async () => {
  config.useDeprecatedNextContext = true;

  @Controller()
  class Reports {
    @Get()
    @DistributedLock('report')
    async create(): Promise<string> {
      return 'created';
    }
  }

  const imports = [LockModule.forRoot({ backend: memoryBackend() })];
  const { app, url } = await serve({ imports, controllers: [Reports] });
  const response = await fetch(url);

  expect(await response.text()).toBe('created');
  expect(await app.get(LockService).whoHolds('report')).toBeUndefined();
});
