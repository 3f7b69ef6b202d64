import { mysqlTable } from '../../../../lib/backends/sql/mysql';

/** Functions that return the statements with which a tool alters a lock table. nestlock must work with each result. */
export const ALTERATIONS = {
  'converted to utf8mb4_bin': (table: string) => [
    `ALTER TABLE ${table} CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin`,
  ],
  'with audit triggers': (table: string) => [
    `CREATE TABLE ${table}_log (id SERIAL PRIMARY KEY, action VARCHAR(10))`,
    ...['INSERT', 'UPDATE', 'DELETE'].map(
      (action) =>
        `CREATE TRIGGER ${table}_${action} AFTER ${action} ON ${table} FOR EACH ROW ` +
        `INSERT INTO ${table}_log (action) VALUES ('${action}')`,
    ),
  ],
  'with a trigger for updated_at': (table: string) => [
    `ALTER TABLE ${table} ADD updated_at DATETIME(6)`,
    `CREATE TRIGGER ${table}_touch BEFORE UPDATE ON ${table} FOR EACH ROW SET NEW.updated_at = NOW(6)`,
  ],
  'with an AUTO_INCREMENT column': (table: string) => [`ALTER TABLE ${table} ADD id BIGINT AUTO_INCREMENT UNIQUE`],
  'converted to latin1_bin': (table: string) => [
    `ALTER TABLE ${table} CONVERT TO CHARACTER SET latin1 COLLATE latin1_bin`,
  ],
  'whose key alone is case-sensitive': (table: string) => [
    `ALTER TABLE ${table} CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci`,
    `ALTER TABLE ${table} MODIFY \`key\` VARCHAR(255) COLLATE utf8mb4_bin NOT NULL`,
  ],
};

export type Alteration = keyof typeof ALTERATIONS;

export function alteredTable(table: string, alteration: Alteration): string[] {
  return [mysqlTable(table), ...ALTERATIONS[alteration](table)];
}
