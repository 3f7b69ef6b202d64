import { type DynamicModule, Module } from '@nestjs/common';
import { ClsPluginTransactional } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { ClsModule } from 'nestjs-cls';
import { DataSource } from 'typeorm';

/** Configures `@nestjs-cls/transactional` for a test's database. */
export function clsModule(dataSource: DataSource): DynamicModule {
  const source = { provide: DataSource, useValue: dataSource };
  @Module({ providers: [source], exports: [source] })
  class Database {}
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
  const plugins = [new ClsPluginTransactional({ imports: [Database], adapter })];
  return ClsModule.forRoot({ global: true, plugins });
}
