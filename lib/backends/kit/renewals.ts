import type { LockBackend } from '../../core/backend';

/** Combines individually sent renewals into the result of `LockBackend.renew`. Rejects only if all of them failed. */
export async function renewalAnswers(renewals: readonly Promise<number | null>[]): ReturnType<LockBackend['renew']> {
  const errors: unknown[] = [];
  const onError = (error: unknown): undefined => {
    errors.push(error);
    return undefined;
  };

  // Avoid `Promise.allSettled`: the application may have replaced `Promise` with a library whose results have a
  // different shape.
  const answers = await Promise.all(renewals.map((renewal) => renewal.catch(onError)));
  if (errors.length > 0 && errors.length === renewals.length) throw errors[0];
  return answers;
}
