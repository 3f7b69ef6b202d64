import { LockModule, LockService } from 'nestlock';
import { zookeeperBackend, type ZooKeeperBackendOptions } from 'nestlock/zookeeper';
import { boot, log } from '../../../nest/support';

/** Boots and closes an application with this ZooKeeper target. Resolves with the logged warnings, or rejects with the boot error. */
export async function bootWith(target: string | ZooKeeperBackendOptions): Promise<string[]> {
  const app = await boot({ imports: [LockModule.forRoot({ backend: zookeeperBackend(target) })] });
  await app.close();
  return log.warnings;
}

/** Calls `body` with a service for this target that has no key prefix, and closes the service afterwards. */
export async function withLocks<T>(
  target: string | ZooKeeperBackendOptions,
  body: (locks: LockService) => Promise<T>,
): Promise<T> {
  const locks = new LockService({ backend: zookeeperBackend(target), prefix: '', shutdownTimeout: 0 });
  try {
    return await body(locks);
  } finally {
    await locks.close();
  }
}
