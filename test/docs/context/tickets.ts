import { ConflictException, Controller, Injectable, Module, Param, Post } from '@nestjs/common';
import { DistributedLock, LockModule } from 'nestlock';
import { redisBackend } from 'nestlock/redis';

@Injectable()
export class TicketService {
  left = 2;
  pay: () => unknown = async () => {};

  @DistributedLock('event:{eventId}')
  async reserve(eventId: string) {
    if (this.left < 1) throw new ConflictException('Sold out');
    await this.pay();
    this.left--;
  }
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
