import type { IncomingMessage, ServerResponse } from 'node:http';
import { extname } from 'node:path';
import { Controller, Get, Header, HttpStatus, Param, Query, Redirect, Req, Res, StreamableFile } from '@nestjs/common';
import { CONTENTS, FILES, isPage, MEDIA_TYPES, pagesIn, read, readPages, urlOf } from './manual/files';
import { CONTENT_SECURITY_POLICY } from './manual/layout';
import { renderFolder, renderNotFound, renderPage } from './manual/page';
import { SearchIndex } from './manual/search-index';
import { renderSearchPage } from './manual/search-page';
import { STYLE } from './manual/style';

const MAX_QUERY_LENGTH = 200;

/** Serves the manual of this clone, which has no public address. */
@Controller('manual')
export class ManualController {
  /** Built by the first search, so that it does not delay the server's start. */
  #index?: SearchIndex;

  @Get(['', 'docs'])
  @Redirect(urlOf(CONTENTS))
  contents(): void {}

  @Get('style.css')
  @Header('content-type', 'text/css; charset=utf-8')
  style(): string {
    return STYLE;
  }

  @Get('search')
  @Header('content-security-policy', CONTENT_SECURITY_POLICY)
  search(@Query('q') parameter: unknown): string {
    const first: unknown = Array.isArray(parameter) ? parameter[0] : parameter;
    const query = typeof first === 'string' ? first.trim().slice(0, MAX_QUERY_LENGTH) : '';

    this.#index ??= new SearchIndex(readPages());
    return renderSearchPage(query, this.#index.search(query));
  }

  @Get('*path')
  @Header('content-security-policy', CONTENT_SECURITY_POLICY)
  file(
    @Param('path') parts: string[],
    @Req() request: IncomingMessage,
    @Res({ passthrough: true }) response: ServerResponse,
  ): StreamableFile | string {
    const path = parts.join('/').replace(/\/+$/, '');

    if (FILES.has(path)) {
      const location = redirectFor(request, path);
      if (location !== undefined) {
        response.statusCode = HttpStatus.FOUND;
        response.setHeader('location', location);
        return '';
      }

      const content = read(path);
      if (isPage(path)) return renderPage(path, content.toString());
      return new StreamableFile(content, { type: MEDIA_TYPES[extname(path)]! });
    }

    const isFolder = pagesIn(path).length > 0;
    if (isFolder) return renderFolder(path);

    response.statusCode = HttpStatus.NOT_FOUND;
    return renderNotFound(path);
  }
}

/**
 * Returns the file's own address, with the request's query, if the request spells the path differently. After a trailing
 * or an encoded slash, a browser would resolve the page's relative links in the wrong folder.
 */
function redirectFor(request: IncomingMessage, file: string): string | undefined {
  const { pathname, search } = new URL(request.url!, 'http://localhost');

  // Build the address from the file's name, not from the request, so that it cannot name another host.
  const ownPath = encodeURI(urlOf(file));
  return pathname === ownPath ? undefined : ownPath + search;
}
