import { types } from 'node:util';
import type { ModulesContainer } from '@nestjs/core';
import { isKnownClient, isObject, openTransactionOf } from '../../core/transactions/clients';
import type { TransactionReader } from '../../core/transactions/open-transactions';
import { wrappersOf } from './provided-instances';

/** The members of providers that lead to the transaction of the current async context. */
interface Provider {
  readonly tx: unknown;
  readonly manager: unknown;
  readonly em: unknown;
  isTransactionActive(): boolean;
}

/** Returns a reader for each provider that knows the current transaction, such as that of `@Transactional()`. */
export function findTransactionReaders(modules: ModulesContainer): TransactionReader[] {
  const singletons = [...wrappersOf(modules)].filter((each) => !each.isTransient && each.isDependencyTreeStatic());
  const instances = new Set(singletons.map(({ instance }): unknown => instance));
  return [...instances].map(readerOf).filter((read) => read !== undefined);
}

function readerOf(instance: unknown): TransactionReader | undefined {
  if (typeof instance !== 'object' || instance === null || types.isProxy(instance)) return undefined;

  const provider = instance as Provider;
  const hasAll = (...names: string[]): boolean => names.every((name) => name in instance);

  // The TransactionHost of @nestjs-cls/transactional.
  if (hasAll('isTransactionActive', 'withTransaction', 'tx')) return () => transactionOfHost(provider);
  // A DataSource of TypeORM, whose `manager` typeorm-transactional has replaced with a getter.
  if (hasAll('createQueryRunner', 'manager')) return () => openTransactionOf(provider.manager);
  // MikroORM.
  if (hasAll('discoverEntity', 'em')) return () => openTransactionOf(provider.em);
  return undefined;
}

/** Also asks the transaction itself, because the async context of a nested transactional method outlives the commit. */
function transactionOfHost(host: Provider): object | undefined {
  if (host.isTransactionActive() !== true) return undefined;

  const { tx } = host;
  if (!isObject(tx)) return undefined;
  return isKnownClient(tx) ? openTransactionOf(tx) : tx;
}
