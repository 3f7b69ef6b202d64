import { readdirSync, readFileSync } from 'node:fs';
import { dirname, extname, join, sep } from 'node:path';
import { Controller, Get, Header, NotFoundException, Param, StreamableFile } from '@nestjs/common';
import MarkdownIt from 'markdown-it';
import { headingAnchors } from './anchors';

const ROOT = dirname(require.resolve('nestlock/package.json'));
const TYPES: Record<string, string> = {
  '.md': 'text/html; charset=utf-8',
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
};

/** The only files that are served, relative to `ROOT`. */
const FILES = new Set(
  [
    ...readdirSync(ROOT).filter((name) => /^[A-Z]+\.md$/.test(name)),
    ...['bench', 'docs'].flatMap((folder) =>
      readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
    ),
  ]
    .filter((name) => extname(name) in TYPES)
    .map((name) => name.replaceAll(sep, '/')),
);

const markdown = new MarkdownIt({ html: true }).use(headingAnchors);

const pageOf = (text: string): string => `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>nestlock: manual</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="/live/style.css">
<main class="manual">${markdown.render(text)}</main>
</html>
`;

/** Serves the manual of this clone, which has no public address. */
@Controller('manual')
export class ManualController {
  @Get('*path')
  @Header('content-security-policy', "default-src 'none'; style-src 'self' 'unsafe-inline'; img-src 'self' data:")
  file(@Param('path') parts: string[]): StreamableFile {
    const path = parts.join('/');
    if (!FILES.has(path)) throw new NotFoundException('The manual has no such page.');
    const content = readFileSync(join(ROOT, path));
    const body = extname(path) === '.md' ? Buffer.from(pageOf(content.toString())) : content;
    return new StreamableFile(body, { type: TYPES[extname(path)]! });
  }
}
