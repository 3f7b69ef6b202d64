// User code that extends and calls the Nest integration classes.
import { Catch, type ArgumentsHost } from '@nestjs/common';
import { LockExceptionFilter, LockModule, LockTimeoutError, LockUnavailableError } from 'nestlock';

@Catch(LockTimeoutError, LockUnavailableError)
export class OwnFilter extends LockExceptionFilter {
  override catch(error: LockTimeoutError | LockUnavailableError, host: ArgumentsHost) {
    return super.catch(error, host);
  }
}

export function drainEarly(module: LockModule): void {
  module.beforeApplicationShutdown();
}

export const errors = [
  new LockTimeoutError('order:7', { waited: 1, status: 409 }),
  new LockUnavailableError('down', { key: 'order:7' }),
];
