import { Controller, Get, Header, HttpCode, type MessageEvent, Post, Sse } from '@nestjs/common';
import type { Observable } from 'rxjs';
import { LiveService } from './live.service';
import { HTML } from './page/html';
import { SCRIPT } from './page/script';
import { STYLE } from './page/style';

/** Serves the page at `/`, with its assets, event stream and actions. */
@Controller()
export class LiveController {
  constructor(private readonly live: LiveService) {}

  @Get()
  @Header('content-type', 'text/html; charset=utf-8')
  @Header('content-security-policy', "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'")
  html(): string {
    return HTML;
  }

  @Get('live/style.css')
  @Header('content-type', 'text/css; charset=utf-8')
  style(): string {
    return STYLE;
  }

  @Get('live/script.js')
  @Header('content-type', 'text/javascript; charset=utf-8')
  script(): string {
    return SCRIPT;
  }

  @Sse('live')
  views(): Observable<MessageEvent> {
    return this.live.views;
  }

  @Post('live/rush')
  @HttpCode(202)
  rush(): void {
    this.live.rush();
  }

  @Post('live/crash')
  @HttpCode(202)
  crash(): void {
    this.live.rush({ crash: true });
  }
}
