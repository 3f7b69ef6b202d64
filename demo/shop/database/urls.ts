/** The SQL backends and their default URLs. */
export const DATABASE_URLS = {
  postgres: 'postgres://localhost:5432/postgres',
  mysql: 'mysql://root@localhost:3306/test',
};

export type DatabaseName = keyof typeof DATABASE_URLS;

export function isDatabase(backend: string): backend is DatabaseName {
  return Object.hasOwn(DATABASE_URLS, backend);
}
