import { type LockBackend, LockModule, LockService } from 'nestlock';
import { zookeeperBackend, type ZooKeeperBackendOptions } from 'nestlock/zookeeper';
import { boot, log } from '../../../nest/support';

/** Creates a backend whose `commandTimeout` is long enough for a busy machine, unless the target sets its own. */
function backendFor(target: string | ZooKeeperBackendOptions): LockBackend {
  const options = typeof target === 'string' ? { connect: target } : target;
  return zookeeperBackend({ commandTimeout: '30s', ...options });
}

/** Boots and closes an application with this ZooKeeper target. Resolves with the logged warnings, or rejects with the boot error. */
export async function bootWith(target: string | ZooKeeperBackendOptions): Promise<string[]> {
  const app = await boot({ imports: [LockModule.forRoot({ backend: backendFor(target) })] });
  await app.close();
  return log.warnings;
}

/** Calls `body` with a service for this target that has no key prefix, and closes the service afterwards. */
export async function withLocks<T>(
  target: string | ZooKeeperBackendOptions,
  body: (locks: LockService) => Promise<T>,
): Promise<T> {
  const locks = new LockService({ backend: backendFor(target), prefix: '', shutdownTimeout: 0 });
  try {
    return await body(locks);
  } finally {
    await locks.close();
  }
}
