import { Controller, Injectable, Module, Param, Post } from '@nestjs/common';
import { DistributedLock, LockModule } from 'nestlock';
import { redisBackend } from 'nestlock/redis';

/** Has the type and the lock of the service in docs/guide/testing.md. The unit tests of that page run the page's own class. */
@Injectable()
export class TicketService {
  declare left: number;
  declare pay: () => unknown;

  @DistributedLock('event:{0}')
  async reserve(_eventId: string): Promise<void> {}
}

@Controller('events')
class TicketController {
  constructor(private readonly tickets: TicketService) {}

  @Post(':id/tickets')
  buy(@Param('id') id: string): Promise<void> {
    return this.tickets.reserve(id);
  }
}

@Module({
  controllers: [TicketController],
  imports: [LockModule.forRoot({ backend: redisBackend('redis://localhost:6379') })],
  providers: [TicketService],
})
export class AppModule {}
