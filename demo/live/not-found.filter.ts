import type { IncomingMessage, ServerResponse } from 'node:http';
import {
  type ArgumentsHost,
  BadRequestException,
  Catch,
  type HttpException,
  HttpStatus,
  NotFoundException,
} from '@nestjs/common';
import { BaseExceptionFilter } from '@nestjs/core';
import { CONTENT_SECURITY_POLICY } from './manual/layout';
import { renderNotFound } from './manual/page';

/** The parts of an Express request that the filter reads. */
interface Request extends IncomingMessage {
  readonly path: string;
  /** Returns the type that the client prefers, or the first type if the client has no preference. */
  accepts(types: string[]): string | false;
}

/** Shows a browser the page "Page not found" for a wrong address. Other clients, including `fetch()`, get the JSON error. */
@Catch(NotFoundException, BadRequestException)
export class NotFoundFilter extends BaseExceptionFilter {
  override catch(error: HttpException, host: ArgumentsHost): void {
    const request = host.switchToHttp().getRequest<Request>();
    const response = host.switchToHttp().getResponse<ServerResponse>();
    response.appendHeader('vary', 'Accept');

    // The router rejects a path that it cannot decode, such as `/manual/100%`, as a bad request.
    const decodedPath = tryDecode(request.path);
    const isWrongAddress = error instanceof NotFoundException || decodedPath === undefined;
    const prefersHtml = request.accepts(['json', 'html']) === 'html';
    if (!isWrongAddress || !prefersHtml) {
      super.catch(error, host);
      return;
    }

    response.writeHead(HttpStatus.NOT_FOUND, {
      'content-type': 'text/html; charset=utf-8',
      'content-security-policy': CONTENT_SECURITY_POLICY,
    });
    response.end(renderNotFound(decodedPath ?? request.path));
  }
}

function tryDecode(path: string): string | undefined {
  try {
    return decodeURIComponent(path);
  } catch {
    return undefined;
  }
}
