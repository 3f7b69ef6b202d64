// Fakes of the two classes of `@nestjs/locks` 1.0.1 that the examples in docs/guide/nestjs-locks.md use.
import { type DynamicModule, Module } from '@nestjs/common';
import type { LockStore } from 'nestlock/lock-store';

export class LocksStorage {
  source?: Pick<LockStore, 'acquire' | 'renew' | 'release'>;

  registerSource(source: NonNullable<LocksStorage['source']>): void {
    this.source = source;
  }
}

@Module({ providers: [LocksStorage], exports: [LocksStorage] })
export class LocksModule {
  static forRoot(): DynamicModule {
    return { module: LocksModule };
  }
}
