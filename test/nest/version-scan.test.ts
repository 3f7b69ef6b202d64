import { DistributedLock, LockService, memoryBackend } from 'nestlock';
import { warnOfMixedVersions } from '../../lib/nest/container/package-versions';
import { boot } from './support';

jest.mock('../../lib/nest/container/package-versions', () => ({ warnOfMixedVersions: jest.fn() }));

it('without LockModule, the loaded modules are scanned once for all locked methods', async () => {
  class Orders {
    @DistributedLock('a')
    async first() {}

    @DistributedLock('b')
    async second() {}
  }
  await boot({
    providers: [Orders, { provide: LockService, useValue: new LockService({ backend: memoryBackend() }) }],
  });
  expect(warnOfMixedVersions).toHaveBeenCalledTimes(1);
});
