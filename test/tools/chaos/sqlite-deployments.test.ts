import { setTimeout as sleep } from 'node:timers/promises';
import { LockService } from '../../../lib/core/lock-service';
import { type BackendChoice, makeBackend } from '../../support/processes/backend-choice';
import { sqliteDeployment } from './sqlite-deployments';

const SHORT_TTL = 5_000;

test('deleteExpired hides an expired lock from the leftovers, but not a held lock', async () => {
  const deployment = await sqliteDeployment();
  try {
    const { backend } = await deployment.link();
    const locks = new LockService({ backend: makeBackend(backend as BackendChoice), prefix: '', ttl: '1h' });
    await locks.detach(await locks.acquire('held'));
    await locks.detach(await locks.acquire('expired'), { ttl: SHORT_TTL });
    await locks.close();
    await sleep(SHORT_TTL + 1_000);
    expect(await deployment.leftovers()).toHaveLength(2);

    await deployment.deleteExpired!();
    expect(await deployment.leftovers()).toEqual(['held']);
  } finally {
    await deployment.stop();
  }
});
