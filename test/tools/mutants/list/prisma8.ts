import type { Mutant } from '../mutant';

/** The support of Prisma 8. */
export const prisma8: readonly Mutant[] = [
  {
    name: 'prisma8-argument-accepted',
    breaks: 'A locked method refuses an open transaction of Prisma 8.',
    file: 'core/transactions/clients.ts',
    from: 'client.invalidated === false',
    to: 'client === undefined',
    suspects: ['backends/sql/transactions/arguments.test.ts'],
  },
  {
    name: 'prisma8-context-refused',
    breaks: 'A context may keep a transaction of Prisma 8.',
    file: 'core/transactions/clients.ts',
    from: " || library === 'prisma8'",
    to: '',
    suspects: ['backends/sql/transactions/own-context.test.ts'],
  },
  {
    name: 'prisma8-drops-table',
    breaks: 'Prisma 8 leaves the lock table alone.',
    file: 'backends/sql/postgres/ddl.ts',
    from: "schema === 'public' ?",
    to: 'false ?',
    suspects: ['backends/sql/postgres/prisma8.test.ts'],
  },
  {
    name: 'prisma8-merges-tenants',
    breaks: 'Tenants keep their own lock tables beside Prisma 8.',
    file: 'backends/sql/postgres/ddl.ts',
    from: "schema === 'public' ?",
    to: 'true ?',
    suspects: ['backends/sql/postgres/own-schema.test.ts'],
  },
  {
    name: 'prisma8-writes-null-as-text',
    breaks: 'updateVersioned writes null as NULL.',
    file: 'backends/sql/within/prisma8.ts',
    from: 'if (value === null) return prisma',
    to: 'if (false) return prisma',
    suspects: ['backends/sql/postgres/prisma8.test.ts'],
  },
];
