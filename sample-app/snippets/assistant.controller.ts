// A chat with version 7 of the AI SDK, which allows one turn at a time. Needs Express or `NodeAdapter`.
import type { ServerResponse } from 'node:http';
import { Body, Controller, Param, ParseIntPipe, Post, Res } from '@nestjs/common';
import { pipeUIMessageStreamToResponse, streamText, toUIMessageStream } from 'ai';
import type { LanguageModel, ModelMessage, ToolSet } from 'ai';
import { DistributedLock, LockService } from 'nestlock';

// Replace these declarations with imports of your own code.
declare const model: LanguageModel;
declare const tools: ToolSet;
declare function loadHistory(id: number): Promise<ModelMessage[]>;
declare function saveHistory(id: number, messages: ModelMessage[]): Promise<void>;

@Controller('chats')
export class AssistantController {
  constructor(private readonly locks: LockService) {}

  @Post(':id/turns')
  @DistributedLock('chat:{id}', { waitTimeout: '1m', maxHold: '5m' })
  async reply(@Param('id', ParseIntPipe) id: number, @Body('text') text: string, @Res() response: ServerResponse) {
    const lock = this.locks.current()!;
    const messages = await loadHistory(id);
    messages.push({ role: 'user', content: text });

    const result = streamText({ model, tools, messages, abortSignal: lock.signal });
    const stream = toUIMessageStream({ stream: result.stream });
    // After a disconnect, the pipe resolves at once, while the model and its tools continue.
    await Promise.all([pipeUIMessageStreamToResponse({ response, stream }), result.consumeStream()]);

    // A failed or truncated step runs no tools, and a saved tool call without a result would fail all later turns.
    const { finishReason, toolCalls } = await result.finalStep;
    const isComplete = finishReason === 'stop' || finishReason === 'tool-calls';
    if (!isComplete && toolCalls.length > 0) throw new Error(`A tool call has ended early: ${finishReason}`);

    const answer = await result.responseMessages;
    lock.assertHeld();
    await saveHistory(id, [...messages, ...answer]);
  }
}
