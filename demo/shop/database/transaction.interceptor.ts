import type { CallHandler, ExecutionContext, NestInterceptor } from '@nestjs/common';
import { createParamDecorator, Injectable } from '@nestjs/common';
import { lastValueFrom, type Observable, of } from 'rxjs';
import { DataSource, type EntityManager } from 'typeorm';

interface RequestInTransaction {
  transaction: EntityManager;
}

/** Runs the handler in a transaction. Commits after the handler has returned, and rolls back if it throws. */
@Injectable()
export class TransactionInterceptor implements NestInterceptor {
  constructor(private readonly dataSource: DataSource) {}

  async intercept(context: ExecutionContext, next: CallHandler<unknown>): Promise<Observable<unknown>> {
    const result = await this.dataSource.transaction((transaction) => {
      context.switchToHttp().getRequest<RequestInTransaction>().transaction = transaction;
      return lastValueFrom(next.handle());
    });
    return of(result);
  }
}

/** Injects the `EntityManager` of the transaction that `TransactionInterceptor` has begun. */
export const Transaction = createParamDecorator(
  (_: unknown, context: ExecutionContext) => context.switchToHttp().getRequest<RequestInTransaction>().transaction,
);
