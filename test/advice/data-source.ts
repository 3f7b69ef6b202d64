import { DataSource } from 'typeorm';
import { closeLater } from '../nest/support';

/** Opens a TypeORM data source for PostgreSQL, which is closed after the test. */
export async function openDataSource(url: string): Promise<DataSource> {
  const source = await new DataSource({ type: 'postgres', url }).initialize();
  closeLater({ close: () => source.destroy() });
  return source;
}
