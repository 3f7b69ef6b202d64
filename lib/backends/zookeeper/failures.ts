import type { LockUnavailableError } from '../../core/errors';
import { manualPage } from '../../core/runtime/manual';
import { unavailable as describe } from '../kit/unavailable';
import { Code } from './client';

/**
 * Classifies the error codes that nestlock recognises, from the C client's `zookeeper.h`. `'lost'` means that the
 * connection or session ended, so the request may or may not have been executed. An error with `advice` recurs until
 * the options or the nodes are changed.
 */
const ERROR_CODES: Readonly<Record<number, 'lost' | { readonly advice: string }>> = {
  // The client could not parse the server's response, for example because the previous response is missing.
  [Code.systemError]: 'lost',
  [Code.runtimeInconsistency]: 'lost',
  [Code.dataInconsistency]: 'lost',
  [Code.marshallingError]: 'lost',
  [Code.connectionLoss]: 'lost',
  [Code.operationTimeout]: 'lost',
  [Code.invalidState]: 'lost',
  [Code.sessionExpired]: 'lost',
  [Code.closing]: 'lost',
  [Code.sessionMoved]: 'lost',
  [Code.noNode]: { advice: 'Check that the path (chroot) after the addresses exists: you must create it' },
  [Code.noAuth]: {
    advice:
      'The ACL of this node does not allow it: check "auth". ' +
      'Choose another "root" only if the node belongs to another application',
  },
  [Code.authFailed]: { advice: 'Check "auth"' },
  [Code.invalidAcl]: { advice: 'Check "auth"' },
};

/** The error of a request that failed, or whose response was lost. */
export class ZooKeeperError extends Error {
  override readonly name = 'ZooKeeperError';

  constructor(
    readonly code: number,
    operation: string,
    readonly path: string,
    message?: string,
  ) {
    super(`${operation} "${path}": ${message ?? nameOf(code)} (${code})`);
  }

  /** Whether the connection or session was lost, so that the request may or may not have been executed. */
  get isConnectionLoss(): boolean {
    return meansConnectionLoss(this.code);
  }
}

/** Checks whether the code reports a lost connection or session, instead of the result of a request. */
export function meansConnectionLoss(code: number): boolean {
  return ERROR_CODES[code] === 'lost';
}

export function hasCode(error: unknown, code: number): boolean {
  return error instanceof ZooKeeperError && error.code === code;
}

/** Checks whether a request failed because the connection or session was lost. */
export function isConnectionLoss(error: unknown): boolean {
  return error instanceof ZooKeeperError && error.isConnectionLoss;
}

export function unavailable(what: string, cause?: unknown): LockUnavailableError {
  return describe(what, cause, adviceFor(cause));
}

/** The CLI treats an address without a scheme as ZooKeeper, but the user may have meant another store. */
const CHECK_ADDRESS = 'Check the address. In the CLI, another store needs its scheme, as in "redis://127.0.0.1:6379"';

/** Creates the error for a request that had no connection for `ms`. @param problem - the session's error, if known */
export function notConnected(connect: string, ms: number, problem: unknown): LockUnavailableError {
  const advice = adviceFor(problem) ?? CHECK_ADDRESS;
  return describe(`There was no connection to ZooKeeper within ${ms} ms (${connect})`, problem, advice);
}

/** Creates the error for a claim that has waited for `ms` while the backlog was moving. */
export function overloaded(ms: number, { isHeartbeatSlow }: { isHeartbeatSlow: boolean }): LockUnavailableError {
  const what = `The request waited for ${Math.round(ms)} ms in this process's backlog of ZooKeeper requests`;
  const advice = 'If ZooKeeper is healthy, start fewer locked calls at a time, for example 50';
  return describe(isHeartbeatSlow ? `${what}, and the session's heartbeats are slow` : what, undefined, advice);
}

/** Creates the error for a claim whose node does not fit the budget of a session with `count` nodes. */
export function sessionFull(count: number): LockUnavailableError {
  const what =
    `The ZooKeeper session of this process is full: it has the nodes of ${count} holders and waiters, ` +
    'and a larger session could prevent the servers from restarting';
  const advice = `Hold or wait for fewer locks at a time: see ${manualPage('backends/zookeeper.md#locks-per-process')}`;
  return describe(what, undefined, advice);
}

/** Creates the error for a lock whose node has used up its sequence numbers. */
export function counterFull(path: string): LockUnavailableError {
  const advice = 'Delete that node when it has no children, which resets the counter';
  return describe(`The sequence counter of the ZooKeeper node "${path}" has reached its maximum`, undefined, advice);
}

/** Returns advice on fixing a permanent error, or `undefined` if the error may be temporary. */
export function adviceFor(error: unknown): string | undefined {
  const answer = error instanceof ZooKeeperError ? ERROR_CODES[error.code] : undefined;
  return typeof answer === 'object' ? answer.advice : undefined;
}

function nameOf(code: number): string {
  return Object.entries(Code).find(([, value]) => value === code)?.[0] ?? 'error';
}
