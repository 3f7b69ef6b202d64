import type { LockBackend } from '../core/backend';

/**
 * Returns a view of the backend whose `recall()` always reports the store time of its first reply, so that the `--once`
 * period counts from the first attempt. Otherwise, a retry could repeat work that another process did while the store
 * was unavailable to this one.
 */
export function countingFromFirstAttempt(backend: LockBackend): LockBackend {
  if (!backend.recall) return backend;

  let first: number | undefined;
  const recall: LockBackend['recall'] = async (...call) => {
    const record = await backend.recall!(...call);
    first ??= record.now;
    return { ...record, now: first };
  };

  return new Proxy(backend, {
    get(_, name): unknown {
      if (name === 'recall') return recall;

      // Methods must run on the backend itself, because a proxy lacks its private fields.
      const member: unknown = Reflect.get(backend, name);
      return typeof member === 'function' ? member.bind(backend) : member;
    },
  });
}
