export * from './without-nest';
export { DistributedLock } from './nest/decorators/distributed-lock.decorator';
export { Leader } from './nest/decorators/leader.decorator';
export type { LeaderOptions } from './nest/decorators/leader.decorator';
export { OncePerTick } from './nest/decorators/once-per-tick.decorator';
export type { OncePerTickOptions } from './nest/decorators/once-per-tick.decorator';
export { LockExceptionFilter } from './nest/lock-exception.filter';
export type { LockModuleExtras, LockModuleOptions, LockOptionsFactory } from './nest/lock-module.options';
export type {
  BusyInfo,
  DistributedLockOptions,
  KeyFunction,
  LockDecorator,
  LockedKey,
} from './nest/methods/distributed-lock.options';
export { LockInterceptor } from './nest/handlers/lock.interceptor';
export { LockModule } from './nest/lock.module';
export type { LockModuleAsyncOptions } from './nest/lock.module-definition';
export { InjectLockService, getLockBackendToken, getLockServiceToken } from './nest/container/lock.tokens';
