import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import postgres from '@prisma/orm-postgres/runtime';

const contract = defineContract(
  { requiredCapabilities: [...postgres15, ...postgresDriver] },
  ({ field, model, type }) => {
    const fields = { id: field.column(type.Int()).id(), balance: field.column(type.Int()) };
    return { models: { Account: model('Account', { fields }) } };
  },
);

export const db = postgres({ contract });
