import type { ModelMessage } from 'ai';

export declare function loadHistory(id: number): Promise<ModelMessage[]>;
export declare function saveHistory(id: number, messages: ModelMessage[]): Promise<void>;
export declare function generate(messages: ModelMessage[], signal: AbortSignal): AsyncGenerator<string>;
