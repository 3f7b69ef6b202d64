// A route can fail through its result alone. That result's status reaches the response only after the interceptors.
import { isWebResponse } from './open-body';

/**
 * Checks for an `Error`, for `Response.error()`, or for a `Response` with a status of 400 or more.
 *
 * @param result - the result of the outermost interceptor
 * @param methodResult - the result of the method
 */
export function isFailure(result: unknown, methodResult: unknown): boolean {
  if (result instanceof Error || isFailedResponse(result)) return true;
  if (!isFailedResponse(methodResult) || methodResult.bodyUsed) return false;

  // Nest also sends the method's unread `Response` if an interceptor has wrapped it, as in `{ data }`.
  const isPlainObject = result instanceof Object && Object.getPrototypeOf(result) === Object.prototype;
  return isPlainObject && Object.values(result).includes(methodResult);
}

function isFailedResponse(value: unknown): value is Response {
  return isWebResponse(value) && (value.status >= 400 || value.type === 'error');
}
