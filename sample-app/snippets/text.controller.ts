// A chat that allows one turn at a time, and saves the turn even after a disconnect. Needs Express or `NodeAdapter`.
import type { ServerResponse } from 'node:http';
import { Body, Controller, Param, ParseIntPipe, Post, Res } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestlock';

interface Message {
  role: 'user' | 'assistant';
  content: string;
}

// Replace these declarations with imports of your own code. `generate` yields the model's answer in parts.
declare function generate(messages: Message[], signal: AbortSignal): AsyncGenerator<string>;
declare function loadHistory(id: number): Promise<Message[]>;
declare function saveHistory(id: number, messages: Message[]): Promise<void>;

@Controller('chats')
export class TextController {
  constructor(private readonly locks: LockService) {}

  @Post(':id/turns')
  @DistributedLock('chat:{id}', { waitTimeout: '1m', maxHold: '5m' })
  async reply(@Param('id', ParseIntPipe) id: number, @Body('text') text: string, @Res() response: ServerResponse) {
    const lock = this.locks.current()!;
    const messages = await loadHistory(id);
    messages.push({ role: 'user', content: text });

    let answer = '';
    for await (const part of generate(messages, lock.signal)) {
      answer += part;
      response.write(part); // does nothing after a disconnect
    }

    lock.assertHeld();
    await saveHistory(id, [...messages, { role: 'assistant', content: answer }]);
    response.end();
  }
}
