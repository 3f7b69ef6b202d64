// Handles the response of a route whose method could not answer as it had planned.
import type { ArgumentsHost, HttpServer } from '@nestjs/common';
import type { Reply } from './open-body';

/** Sends the result of a skipped route with `@Res()` as Nest would without `@Res()`, since the method has not run. */
export async function answerSkipped(host: ArgumentsHost, adapter: HttpServer, result: unknown): Promise<void> {
  const body = await result;
  const response: unknown = host.switchToHttp().getResponse();
  if (!adapter.isHeadersSent(response)) adapter.reply(response, body);
}

/**
 * Keeps the process alive if a method has succeeded and begun to write, but its request fails, as after a lost lock.
 * An exception filter then ends the response, and Node.js reports the next write as an "error" event.
 */
export function ignoreLateWrites(host: ArgumentsHost): void {
  if (host.getType() !== 'http') return;

  const reply = host.switchToHttp().getResponse<Partial<Reply> | undefined>();
  const response = reply?.raw ?? reply;
  response?.on?.('error', () => undefined);
}
