import { visible } from '../../core/runtime/visible';
import { logging } from './nest-copies';

type Level = 'debug' | 'log' | 'warn' | 'error';

/** Returns a Nest logger that escapes control characters in its messages. */
export function loggerOf(
  context: string,
  escape: (text: string) => string = visible,
): Record<Level, (text: string) => void> {
  const logger = new logging.Logger(context);
  const at = (level: Level) => (text: string) => logger[level](escape(text));
  return { debug: at('debug'), log: at('log'), warn: at('warn'), error: at('error') };
}

const warned = new WeakMap<object, Set<string>>();

/** Logs each warning only once per subject, such as a handler. */
export function warnOnce(subject: object, text: string): void {
  const texts = warned.getOrInsertComputed(subject, () => new Set());
  if (texts.has(text)) return;

  texts.add(text);
  loggerOf('DistributedLock').warn(text);
}

/**
 * Checks whether debug messages are logged. Asks the logger instance, since before Nest 12 `Logger.isLevelEnabled` only
 * knows levels that the application has set. A third-party logger that does not report its levels counts as enabled.
 */
export function isDebugEnabled(): boolean {
  const { staticInstanceRef: logger } = logging.Logger as unknown as {
    readonly staticInstanceRef?: { isLevelEnabled?(level: 'debug'): boolean };
  };
  return logger !== undefined && (logger.isLevelEnabled?.('debug') ?? true);
}
