// Makes the request of a locked route keep its locks for a streamed response: see `StreamedResponse`.
import { map, type Observable } from 'rxjs';
import { holdsOf } from '../../core/holding/hold-set';
import type { Lock } from '../../core/lock';
import { writesResponse } from '../container/nest-metadata';
import { StreamedResponse } from '../responses/streamed-response';
import type { MethodCall } from './locked-method';

/** Begins to follow the response, if Nest calls the method as a route, and its lock may outlast the method. */
export function responseOf({ request, retains, core, method }: MethodCall): StreamedResponse | undefined {
  const mayOutlast = retains && core?.canRetain;
  return mayOutlast ? StreamedResponse.of(request!.execution, method) : undefined;
}

/** Keeps the locks for a body that the method has left unfinished. Returns the result for Nest. */
export function keepForBody(
  call: MethodCall,
  response: StreamedResponse,
  lock: Lock | undefined,
  result: unknown,
): unknown {
  const { retained, progress } = call.request!.handler!;
  if (!lock?.held || retained.hasEnded) return result;

  const body = response.find(result);
  progress.methodResult = body ? body.result : result;
  if (!body) return result;

  response.supervise(body, holdsOf(lock), call.locks.clock!);
  progress.keepFor(body);
  return body.result;
}

/** Like `keepForBody`, for the values of an Observable that the method has returned. */
export function keepForEmittedBodies(
  call: MethodCall,
  lock: Lock | undefined,
  source: Observable<unknown>,
): Observable<unknown> {
  const response = writesResponse(call.method) ? undefined : responseOf(call);
  return response ? source.pipe(map((value) => keepForBody(call, response, lock, value))) : source;
}
