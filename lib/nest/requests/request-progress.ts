/**
 * What the locked method and the inner `LockInterceptor`s report to the outermost one, which implements this interface: see
 * `LockedRequest`. They may belong to different copies of nestlock, so no member can be renamed, and a new member must be optional.
 */
export interface RequestProgress {
  /** Set when the method starts. */
  hasStarted: boolean;
  /** Whether the method has returned its result, so that an interceptor may be committing. */
  readonly isCommitting: boolean;
  /** Set when an outer interceptor, such as a timeout, has stopped waiting for the commit. The response then does not wait either. */
  isAbandoned: boolean;
  /** Receives the function that records the success of `once`. */
  readonly deferRecord: ((record: () => Promise<void>) => void) | undefined;
  /** Delays the release until the value has settled, if it is a promise. Other thenables are lazy queries, which would run twice. */
  waitFor(value: unknown): void;
  /** Called when the interceptors have received the method's result. */
  onResult(): void;
  /** Called when an attempt has failed, even if an outer interceptor retries it or hides the error. */
  onError(): void;
  /** Called if the handler turns out to be a stream. */
  onStream(): void;
}

const ignore = (): void => undefined;

/** Returns the progress of a request. For 0.1.0: an outermost interceptor of that version has none, and the reports are dropped. */
export function progressOf({ progress }: { readonly progress?: RequestProgress }): RequestProgress {
  if (progress) return progress;
  const flags = { hasStarted: false, isCommitting: false, isAbandoned: false };
  return { ...flags, deferRecord: undefined, waitFor: ignore, onResult: ignore, onError: ignore, onStream: ignore };
}
