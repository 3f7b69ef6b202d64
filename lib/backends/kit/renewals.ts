import type { LockBackend } from '../../core/backend';

/** Combines individually sent renewals into the result of `LockBackend.renew`. Rejects only if all of them failed. */
export async function renewalAnswers(renewals: readonly Promise<number | null>[]): ReturnType<LockBackend['renew']> {
  const results = await Promise.allSettled(renewals);
  const failures = results.filter((result) => result.status === 'rejected');
  if (failures.length > 0 && failures.length === results.length) throw failures[0]!.reason;

  return results.map((result) => (result.status === 'fulfilled' ? result.value : undefined));
}
