/** Checks of one file in programs/ whose results with one release are not compared with the present results. */
export interface KnownDifference {
  readonly release: string;
  readonly program: string;
  readonly questions: readonly string[];
  readonly reason: string;
}

const FIRST = '0.1.0-1.e9e1ba1';
const SECOND = '0.1.0-2.5a6a04a';
const FOURTH = '0.1.0-4.63c7102';

/** The only checks that may throw with a release, or give another result than with the present version. */
export const KNOWN_DIFFERENCES: readonly KnownDifference[] = [
  {
    release: FIRST,
    program: 'reentry.ts',
    questions: ['run with waitTimeout: 0', 'tryAcquire'],
    reason: 'A nested call that does not wait cannot deadlock, so it now finds the lock busy, like any other caller.',
  },
  {
    release: FIRST,
    program: 'reentry.ts',
    questions: ['not awaited'],
    reason: 'A call that the critical section does not await can wait for the end of that section.',
  },
  {
    release: FIRST,
    program: 'shutdown.ts',
    questions: ['who waits'],
    reason: 'Requests in progress may finish during a shutdown, including their waits for a lock.',
  },
  {
    release: SECOND,
    program: 'errors.ts',
    questions: ['name in JSON', 'result of the work in a copy', 'name of a subclass', 'first word of a subclass'],
    reason: 'Only this release omits properties from the copy of an error, and ignores the name of a subclass.',
  },
  {
    release: SECOND,
    program: 'events.ts',
    questions: ['fence in a copy', 'fence in a clone'],
    reason: 'Only this release omits the fencing token from the copy of an event.',
  },
  {
    release: SECOND,
    program: 'postgres.ts',
    questions: [
      'a migration by a user who may create in public only',
      'rights to the table that a migration names',
      'rights to all tables in public',
      'an operator who looks at the held locks',
    ],
    reason: 'Only this release creates the lock table in a schema of its own.',
  },
  {
    release: SECOND,
    program: 'postgres.ts',
    questions: [
      'a pool that uses all connections its user may have',
      'an object that passes on what we call',
      'a setting made on acquire',
    ],
    reason: "Only this release opens its own connections instead of using the application's pool.",
  },
  {
    release: SECOND,
    program: 'redis.ts',
    questions: ['on which select() was called'],
    reason: "Only this release ignores the database that the application's client has selected.",
  },
  {
    release: SECOND,
    program: 'redis.ts',
    questions: ['a user with few rights'],
    reason: 'Only this release needs more Redis commands than the first release.',
  },
  {
    release: SECOND,
    program: 'shutdown.ts',
    questions: ['work under a handle of acquire()', 'work under a handle of tryAcquire()'],
    reason: 'Only this release releases a lock at shutdown while its work is still running.',
  },
  {
    release: FOURTH,
    program: 'options.ts',
    questions: ['LockService warn: null', 'LockService warn: false'],
    reason: 'Only this release rejects these values.',
  },
];
