// The entry point `nestlock/core`: the API that does not depend on Nest, for scripts and workers outside a
// Nest application.
export { memoryBackend } from './backends/memory/memory.backend';
export type { MemoryBackendOptions } from './backends/memory/memory.backend';
export type {
  Claim,
  Grant,
  Holding,
  LockBackend,
  LockHolder,
  LockMode,
  LockState,
  Loss,
  Outcome,
  Recollection,
  ReleaseAnswer,
} from './core/backend';
export { provableUntil } from './core/backend';
export type { Clock, Timer } from './core/runtime/clock';
export { systemClock } from './core/runtime/clock';
export {
  LockConfigError,
  LockConflictError,
  LockError,
  LockKeyError,
  LockLostError,
  LockNotReadyError,
  LockReentryError,
  LockShutdownError,
  LockTimeoutError,
  LockTransactionError,
  LockUnavailableError,
} from './core/errors';
export type { LockErrorCode, LockLostReason } from './core/errors';
export type { JobEvent, LockEvent, LockTrace } from './core/holding/events';
export type { LockKey } from './core/input/key';
export type { CurrentTick } from './core/sections/sections';
export type { Leadership } from './core/leadership';
export type { Lock } from './core/lock';
export { LockService } from './core/lock-service';
export type { ListedLock, LockServiceInit } from './core/lock-service';
export type { OnceResult } from './core/once/once';
export type {
  AcquireOptions,
  Duration,
  LeadOptions,
  LockServiceOptions,
  OnceOptions,
  ResumeOptions,
  RunOptions,
  Transactions,
  TryAcquireOptions,
  WithinOptions,
} from './core/options';
