import { LockService, type Lock, type LockBackend, type LockServiceInit } from 'nestlock';

/** Compatibility checks, by name. A check must not throw, and must give the same result with each release, except as known-differences.ts says. */
export type Questions = Readonly<Record<string, () => unknown>>;

/** Backend options with a timeout that is long enough for a busy machine. */
export const LONG_TIMEOUT = { commandTimeout: '60s' } as const;

/** Returns the result of the call, or the name of its error. */
export const outcome = (call: () => unknown): Promise<unknown> =>
  new Promise((resolve) => resolve(call())).catch(({ name }: Error) => name);

/** Opens a service and runs `work` under a lock. Returns the result, together with the number of warnings if there are any. */
export async function lockWith(
  backend: LockBackend,
  work: (lock: Lock) => unknown = () => 'locked',
  options: Partial<LockServiceInit> = {},
): Promise<unknown> {
  const warnings: string[] = [];
  const locks = new LockService({ backend, warn: (text) => warnings.push(text), ...options });
  try {
    await locks.open();
    const answer = await locks.run('order:7', work);
    return warnings.length > 0 ? { answer, warnings: warnings.length } : answer;
  } finally {
    for (const warning of warnings) console.error(warning);
    await locks.close();
  }
}
