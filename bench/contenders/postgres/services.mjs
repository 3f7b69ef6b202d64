import { connect } from './connection.mjs';
import { create as createService } from './nestlock.mjs';

/** Gives each concurrent caller its own `LockService` and pool, as if each caller were a separate process. */
export function create({ options: { connectionString } }, options) {
  const idle = [];
  return {
    async run(key, section) {
      const service = idle.pop() ?? (await createService(connect(connectionString), options));
      await service.run(key, section);
      idle.push(service);
    },
  };
}
