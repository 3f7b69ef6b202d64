import type { Mutant } from '../mutant';

/** The mutants of the code for many keys at once: the priority of renewals, batches, and background load. */
export const bursts: readonly Mutant[] = [
  {
    name: 'sql-renewal-waits-in-line',
    breaks: 'A SQL renewal overtakes a backlog.',
    file: 'backends/sql/database/pooled-database.ts',
    from: 'details?.isUrgent',
    to: 'false',
    suspects: ['backends/kit/renewal-priority.test.ts'],
  },
  {
    name: 'mysql-keep-alive-waits-in-line',
    breaks: "The check of a lock's transaction overtakes a backlog.",
    file: 'backends/sql/mysql/liveness.ts',
    from: 'isUrgent: true',
    to: 'isUrgent: false',
    suspects: ['backends/kit/renewal-priority.test.ts'],
  },
  {
    name: 'sql-renewals-starve-calls',
    breaks: 'Renewals leave connections for other requests.',
    file: 'backends/sql/database/session-limit.ts',
    from: ' && !this.#hasOvertaken',
    to: '',
    suspects: ['backends/sql/unit/session-limit.test.ts'],
  },
  {
    name: 'mysql-renewal-counts-skipped-row',
    breaks: 'A lease that a renewal has skipped gets no later deadline.',
    file: 'backends/sql/mysql/renewal.ts',
    from: 'if (count === claims.length) return claims;',
    to: 'if (count > 0) return claims;',
    suspects: ['backends/sql/mysql/renewal.test.ts'],
  },
  {
    name: 'mongodb-renewal-waits-in-line',
    breaks: 'A MongoDB renewal overtakes a backlog.',
    file: 'backends/mongodb/request-queue.ts',
    from: 'isUrgent || ',
    to: '',
    suspects: ['backends/kit/renewal-priority.test.ts'],
  },
  {
    name: 'mongodb-queue-waits-for-silent-primary',
    breaks: 'Hanging requests do not delay the recovery from a frozen primary.',
    file: 'backends/mongodb/request-queue.ts',
    from: 'this.#running.clear();',
    to: '',
    suspects: ['backends/mongodb/unit/request-queue.test.ts'],
  },
  {
    name: 'mongodb-sent-request-counts-as-unsent',
    breaks: 'A request that has left the queue may have had an effect.',
    file: 'backends/mongodb/request-queue.ts',
    from: 'wasWaiting ? asUnsent(error) : error',
    to: 'asUnsent(error)',
    suspects: ['backends/mongodb/unit/request-queue.test.ts'],
  },
];
