import { extname } from 'node:path';
import { Controller, Get, Header, NotFoundException, Param, Redirect, StreamableFile } from '@nestjs/common';
import { CONTENTS, FILES, isPage, MEDIA_TYPES, pagesIn, read, urlOf } from './manual/files';
import { renderFolder, renderPage } from './manual/page';
import { STYLE } from './manual/style';

/** Serves the manual of this clone, which has no public address. */
@Controller('manual')
export class ManualController {
  @Get(['', 'docs'])
  @Redirect(urlOf(CONTENTS))
  contents(): void {}

  @Get('style.css')
  @Header('content-type', 'text/css; charset=utf-8')
  style(): string {
    return STYLE;
  }

  @Get('*path')
  @Header('content-security-policy', "default-src 'none'; style-src 'self' 'unsafe-inline'; img-src 'self' data:")
  file(@Param('path') parts: string[]): StreamableFile | string {
    const path = parts.join('/').replace(/\/$/, '');

    if (FILES.has(path)) {
      const content = read(path);
      if (isPage(path)) return renderPage(path, content.toString());
      return new StreamableFile(content, { type: MEDIA_TYPES[extname(path)]! });
    }

    const isFolder = pagesIn(path).length > 0;
    if (isFolder) return renderFolder(path);

    throw new NotFoundException('The manual has no such page.');
  }
}
