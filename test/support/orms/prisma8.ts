import { load } from './install';

/** Defines a contract of Prisma 8 with the model `Account`. */
export function prisma8Contract(): unknown {
  const { defineContract, postgres15, postgresDriver } = load('@prisma/orm-postgres/contract-builder');
  return defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, ({ field, model, type }: any) => {
    const fields = { id: field.column(type.Int()).id(), balance: field.column(type.Int()) };
    return { models: { Account: model('Account', { fields }) } };
  });
}

/** Creates a client of Prisma 8. It connects with its first statement, and waits long enough for a busy machine. */
export function prisma8Client(url: string): any {
  const postgres = load('@prisma/orm-postgres/runtime').default;
  const poolOptions = { connectionTimeoutMillis: 120_000 };
  return postgres({ contract: prisma8Contract(), url, poolOptions, verifyContractSignature: false });
}
