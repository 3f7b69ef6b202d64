import { LockConfigError } from '../../core/errors';
import { notAvailableYet } from '../kit/unavailable';
import { adviceFor, unavailable } from './failures';
import type { ZooKeeperSettings } from './options';
import type { Session } from './session';
import type { Sessions } from './sessions';

/**
 * Checks the first session at boot. Resolves with a warning, if any.
 *
 * @throws LockConfigError if the configuration can never work
 */
export async function checkServer(sessions: Sessions, settings: ZooKeeperSettings): Promise<string | undefined> {
  const session = await waitForSession(sessions, settings.commandTimeout);
  const { problem, timeout } = session;

  if (adviceFor(problem)) {
    throw new LockConfigError(unavailable('ZooKeeper cannot be used', problem).message, { cause: problem });
  }

  if (!session.isUsable) {
    const why = problem?.message ?? `no answer from ${settings.connect} within ${settings.commandTimeout} ms`;
    return notAvailableYet('ZooKeeper', why);
  }

  if (timeout === settings.sessionTimeout) return undefined;
  return (
    `ZooKeeper granted a session timeout of ${timeout} ms instead of ${settings.sessionTimeout}. ` +
    'Locks stay held for that long after a crash. ' +
    'Change "sessionTimeout", or minSessionTimeout and maxSessionTimeout of the servers.'
  );
}

/** Resolves with the current session once it is usable or has failed, or after `timeout` ms. */
export async function waitForSession(sessions: Sessions, timeout: number): Promise<Session> {
  return new Promise((resolve) => {
    const check = (): void => {
      const { current } = sessions;
      if (current.isUsable || current.problem || sessions.isClosed) done();
    };
    const done = (): void => {
      clearTimeout(timer);
      sessions.offChange(check);
      resolve(sessions.current);
    };

    const timer = setTimeout(done, timeout);
    sessions.onChange(check);
    check();
  });
}
