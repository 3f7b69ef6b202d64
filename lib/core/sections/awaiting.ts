// V8 shows async functions that await each other in the stack trace. It follows `await`, `Promise.all` and `then`, but not a promise that
// two callers await, nor code compiled to ES2016 or older.

/** An async function that returns a promise adopts it after three microtasks, and such functions can be nested. */
const MICROTASKS = 100;

/** A function in a stack trace. */
export interface Frame {
  readonly name: string | null;
  /** With its class, as in `'OrderService.ship'`. */
  readonly where: string;
  /** The line in its file. */
  readonly position: string;
  /** Whether it is `Promise.all`, whose name in stack traces depends on the version of V8. */
  readonly isPromiseAll: boolean;
}

/** The name of the function that awaits a section, as stack traces show it. */
export const SECTION = 'lockedSection';

/** The name of the outermost functions of nestlock that await a call, as stack traces show it. What follows is the application's. */
export const OUTERMOST = 'lockedCall';

/** The functions that have called the current one, from the innermost one on, and then those that await them. */
export function callers(): readonly Frame[] {
  const { stackTraceLimit, prepareStackTrace } = Error;
  const trace: { stack?: unknown } = {};
  try {
    Error.stackTraceLimit = 1_000;
    Error.prepareStackTrace = (_, calls) =>
      calls.map((call) => ({
        name: call.getFunctionName(),
        where: `${call.getTypeName()}.${call.getFunctionName()}`,
        position: `${call.getFileName()}:${call.getLineNumber()}:${call.getColumnNumber()}`,
        isPromiseAll: call.isPromiseAll(),
      }));
    Error.captureStackTrace(trace, callers);
    const calls = trace.stack; // formatted on first access
    return Array.isArray(calls) ? (calls as Frame[]) : [];
  } finally {
    Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  }
}

/** The async functions that await the caller, from the innermost one on. Empty on engines other than V8. */
export async function awaiting(): Promise<readonly Frame[]> {
  for (let i = 0; i < MICROTASKS; i++) await Promise.resolve(); // until the callers await their promises
  return callers();
}

/** Gives a function its name in stack traces, at run time, since minifiers rename functions. */
export function nameInTraces(method: object, name: string): void {
  Object.defineProperty(method, 'name', { value: name });
}
