import { isMainThread } from 'node:worker_threads';
import { LockConfigError } from '../../core/errors';
import { loadDriver } from '../kit/driver';
import type { ZooKeeperClient } from './client';

export type Driver = new (config: object) => ZooKeeperClient;

export function loadZooKeeper(): Driver {
  if (!isMainThread) {
    throw new LockConfigError(
      'zookeeperBackend() only works in the main thread: the process crashes if a second thread loads the native ' +
        'client. Use child processes instead. In Jest, omit "workerThreads"; in Vitest, set pool: "forks".',
    );
  }

  return loadDriver<Driver>({
    caller: 'zookeeperBackend',
    name: 'zookeeper',
    versions: ['7'],
    load(part, fail) {
      try {
        return (part === 'manifest' ? require('zookeeper/package.json') : require('zookeeper')) as unknown;
      } catch (error) {
        return fail(error);
      }
    },
    advice:
      'Its install script builds a native part with Python 3, make and a C++ compiler, if npm may run it. ' +
      'Install these, and version 7.4.2 or later of the package. ' +
      'With npm 12, run: npm install-scripts approve zookeeper. ' +
      'Then run: npm rebuild zookeeper. ' +
      'A bundle cannot contain it (mark "zookeeper" as external), and Bun cannot load it.',
  });
}
