// A long poll that releases its lock when the client disconnects. On Fastify, use `response.raw` in place of `response`.
import type { ServerResponse } from 'node:http';
import { Controller, Get, Param, Res } from '@nestjs/common';
import { DistributedLock } from 'nestlock';
import { defaultIfEmpty, defer, filter, fromEvent, Observable, of, Subject, take, takeUntil, timeout } from 'rxjs';

@Controller('devices')
export class CommandsController {
  readonly commands = new Subject<{ device: string; text: string }>();

  @Get(':id/next-command')
  @DistributedLock('poll:{id}')
  next(@Param('id') id: string, @Res({ passthrough: true }) response: ServerResponse): Observable<unknown> {
    // The client may have disconnected before the subscription.
    const disconnected = defer(() => (response.req.socket.destroyed ? of(true) : fromEvent(response, 'close')));

    return this.commands.pipe(
      filter(({ device }) => device === id),
      take(1),
      timeout({ first: 25_000, with: () => of(null) }),
      takeUntil(disconnected),
      defaultIfEmpty(null),
    );
  }
}
