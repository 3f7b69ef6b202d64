// Runs the CSV export of streaming.md, and each form of the chat, from that page and from sample-app/snippets,
// on two instances that share one history.
import type { ModuleMetadata } from '@nestjs/common';
import { type ModelMessage, simulateReadableStream, tool } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import { LockService } from 'nestlock';
import { FakeClock, TestLockBackend } from 'nestlock/testing';
import { once } from 'node:events';
import type { Server, ServerResponse } from 'node:http';
import { z } from 'zod';
import { contended, gate, type Platform, serve, settle, withBackend } from '../nest/support';
import { until } from '../support/servers/until';
import { load, locked, printed, service } from './examples';
import { example, exampleFile } from './pages';
import { expectAllToHaveRun } from './run';

const KEY = 'chat:7';

let history: ModelMessage[];
/** The questions whose step has finished. A step reads and replaces this list, as a tool that changes a cart would. */
let steps: string[];
/** Runs in the middle of each turn's step. */
let duringStep: () => Promise<unknown>;
/** Why the AI SDK's model ends its answer. */
let finishReason: string;
let callsTool: boolean;

beforeEach(() => {
  history = [];
  steps = [];
  duringStep = settle;
  finishReason = 'tool-calls';
  callsTool = true;
});

async function step(messages: ModelMessage[]): Promise<string> {
  const before = steps;
  await duringStep();
  steps = [...before, messages.at(-1)!.content as string];
  return 'world';
}

/** Returns the answer of a model that greets, and calls the tool `step`. */
async function doStream() {
  const usage = { inputTokens: {}, outputTokens: {} };
  const toolCall = { type: 'tool-call', toolCallId: `call-${history.length}`, toolName: 'step', input: '{}' };
  const chunks = [
    { type: 'text-start', id: '1' },
    { type: 'text-delta', id: '1', delta: 'Hello ' },
    { type: 'text-end', id: '1' },
    ...(callsTool ? [toolCall] : []),
    { type: 'finish', finishReason: { unified: finishReason }, usage },
  ];
  return { stream: simulateReadableStream({ chunks: chunks as never[] }) };
}

const context = {
  loadHistory: async () => [...history],
  async saveHistory(_id: number, messages: ModelMessage[]) {
    await settle();
    history = messages;
  },
  async *generate(messages: ModelMessage[]) {
    yield 'Hello ';
    yield await step(messages);
  },
  model: new MockLanguageModelV4({ doStream }),
  tools: { step: tool({ inputSchema: z.object({}), execute: (_, { messages }) => step(messages) }) },
};

const savedQuestions = () => history.filter(({ role }) => role === 'user').map(({ content }) => content);

/** Waits for the running turn, which can still be saving after its response has ended. */
const untilChatIsFree = () => service().run(KEY, () => undefined, { waitTimeout: '1m' });

async function loadController(file: string, replace: Record<string, string> = {}): Promise<ModuleMetadata> {
  const comment = '// Replace these declarations';
  const imports = { [comment]: `const { ${Object.keys(context).join(', ')} } = require('chat'); ${comment}` };
  const exports = await load(exampleFile('snippets', file), { ...imports, ...replace }, { modules: { chat: context } });
  return { controllers: Object.values(exports) };
}

async function loadGenerator(replace: Record<string, string> = {}): Promise<ModuleMetadata> {
  const services = await load(example('streaming', 'class ChatService'), replace, { context });
  const modules = { './chat.service.js': services };
  const { ChatsController } = await load(example('streaming', 'class ChatsController'), {}, { modules });
  return { controllers: [ChatsController], providers: [services['ChatService']] };
}

function post(url: string, text: string, signal: AbortSignal | null) {
  const headers = { 'content-type': 'application/json', connection: 'close' };
  return fetch(`${url}/chats/7/turns`, { method: 'POST', headers, body: JSON.stringify({ text }), signal });
}

function listen(url: string, text: string, signal: AbortSignal | null) {
  return fetch(`${url}/chats/7/events?text=${text}`, { headers: { connection: 'close' }, signal });
}

interface Form {
  readonly name: string;
  readonly loadParts: (replace?: Record<string, string>) => Promise<ModuleMetadata>;
  readonly send: typeof post;
  readonly savesAfterDisconnect: boolean;
}

const RESPONSE: Form = {
  name: '@Res()',
  loadParts: (replace) => loadController('text.controller.ts', replace),
  send: post,
  savesAfterDisconnect: true,
};
const SDK: Form = {
  name: 'the AI SDK',
  loadParts: (replace) => loadController('assistant.controller.ts', replace),
  send: post,
  savesAfterDisconnect: true,
};
const ROUTE: Form = { name: 'a generator', loadParts: loadGenerator, send: post, savesAfterDisconnect: false };
const SSE: Form = { name: '@Sse', loadParts: loadGenerator, send: listen, savesAfterDisconnect: false };

const formsOn = (platform: Platform, ...forms: Form[]) => forms.map((form) => ({ ...form, platform }));

async function startInstance({ loadParts, send }: Form, platform: Platform, replace?: Record<string, string>) {
  const { app, url } = await serve({ ...(await loadParts(replace)), imports: [locked()] }, { platform });

  async function ask(text: string): Promise<{ status: number; body: string }> {
    const response = await send(url, text, null);
    return { status: response.status, body: await response.text() };
  }

  /** Starts a turn, and disconnects in the middle of its step. Returns a function that lets the step finish. */
  async function askAndDisconnect(text: string): Promise<() => void> {
    const { reached, resume } = pauseNextStep();
    const client = new AbortController();
    const request = once(app.getHttpServer() as Server, 'request');
    const response = send(url, text, client.signal);
    const [, serverResponse] = (await request) as [unknown, ServerResponse];
    await Promise.all([response, reached]);

    client.abort();
    await once(serverResponse, 'close');
    await settle();
    return resume;
  }

  return { ask, askAndDisconnect };
}

function pauseNextStep() {
  const reached = gate();
  const resumed = gate();
  duringStep = () => {
    duringStep = settle;
    reached.open();
    return resumed.passed;
  };
  return { reached: reached.passed, resume: resumed.open };
}

/** Disconnects the turn "a" in its step, and sends the turn "b" to another instance at once. */
async function stopAndAskAgain(form: Form, platform: Platform, replace?: Record<string, string>): Promise<void> {
  const first = await startInstance(form, platform, replace);
  const second = await startInstance(form, platform, replace);
  const resume = await first.askAndDisconnect('a');

  const isWaiting = contended(`nestlock:${KEY}`);
  const answer = second.ask('b');
  await Promise.race([isWaiting, answer]);
  resume();
  await answer;

  await until('the first step', () => steps.includes('a'));
  await untilChatIsFree();
}

describe.each([
  ...formsOn('express', RESPONSE, SDK, ROUTE, SSE),
  ...formsOn('node', RESPONSE, SDK, ROUTE, SSE),
  ...formsOn('fastify', ROUTE, SSE),
])('$name on $platform', ({ platform, ...form }) => {
  it('streams and saves four concurrent turns of two instances', async () => {
    const instances = [await startInstance(form, platform), await startInstance(form, platform)];

    const answers = await Promise.all(['a', 'b', 'c', 'd'].map((text, i) => instances[i % 2]!.ask(text)));
    await untilChatIsFree();

    for (const { body } of answers) expect(body).toMatch(/Hello .*world/s);
    expect(savedQuestions().sort()).toEqual(['a', 'b', 'c', 'd']);
  });

  it('keeps the lock for the step during which the client disconnects', async () => {
    await stopAndAskAgain(form, platform);

    expect(steps).toEqual(['a', 'b']);
    expect(savedQuestions()).toEqual(form.savesAfterDisconnect ? ['a', 'b'] : ['b']);
  });

  it('saves nothing after the lock is lost, although the status is a success', async () => {
    const { backend, locks } = withBackend();
    const { app, url } = await serve({ ...(await form.loadParts()), imports: [locks] }, { platform });
    const { reached, resume } = pauseNextStep();
    const response = await form.send(url, 'a', null);
    await reached;

    backend.lose(KEY);
    resume();
    await Promise.allSettled([response.text()]);
    await app.close();

    expect(response.ok).toBe(true);
    expect(history).toEqual([]);
  });
});

it('a generator on a route responds with 423 while the chat is busy', async () => {
  const { ask } = await startInstance(ROUTE, 'express', { "waitTimeout: '1m'": 'waitTimeout: 0' });

  const { status } = await service().run(KEY, () => ask('a'));

  expect(status).toBe(423);
});

it('maxHold ends the lock of a generator that nobody reads', async () => {
  const clock = new FakeClock();
  const backend = new TestLockBackend({ clock });
  const { ChatService } = await load(example('streaming', 'class ChatService'), {}, { context });
  const turn = new ChatService(new LockService({ backend })).reply(7, 'a');
  await turn.next();

  await clock.advance(6 * 60_000);

  expect(await new LockService({ backend }).tryRun(KEY, () => 'free')).toEqual({ ran: true, result: 'free' });
});

it.each(['error', 'length'])("after the AI SDK's finish reason %s, the chat stays usable", async (reason) => {
  const { ask } = await startInstance(SDK, 'express');
  finishReason = reason;
  await ask('a');

  finishReason = 'tool-calls';
  await ask('b');
  await untilChatIsFree();

  expect(savedQuestions()).toEqual(['b']);
});

it('the AI SDK saves an answer without a tool call that has reached the token limit', async () => {
  const { ask } = await startInstance(SDK, 'express');
  finishReason = 'length';
  callsTool = false;

  await ask('a');
  await untilChatIsFree();

  expect(savedQuestions()).toEqual(['a']);
});

it("with only the AI SDK's pipe, a disconnect releases the lock while a tool is running", async () => {
  await stopAndAskAgain(SDK, 'express', { ', result.consumeStream()]);': ']); return;' });

  expect(steps).toEqual(['a']);
});

describe.each(['express', 'node', 'fastify'] as const)('the CSV export on %s', (platform) => {
  const CATALOGUE = 'catalogue:7';

  /** Starts a download, and resolves once its source has paused before the second of three rows. */
  async function startExport(locks = locked()) {
    const paused = gate();
    const resumed = gate();
    const source = { rows: 0, isClosed: false };

    async function* readProducts() {
      try {
        for (const name of ['Tea', 'Milk, whole', '12" plate']) {
          if (source.rows === 1) {
            paused.open();
            await resumed.passed;
          }
          source.rows++;
          yield { sku: `p${source.rows}`, name };
        }
      } finally {
        source.isClosed = true;
      }
    }

    const block = example('streaming', 'class CatalogueController');
    const { CatalogueController } = await load(block, {}, { context: { readProducts } });
    const { app, url } = await serve({ imports: [locks], controllers: [CatalogueController] }, { platform });

    const client = new AbortController();
    const request = once(app.getHttpServer() as Server, 'request');
    const headers = { connection: 'close' };
    const response = await fetch(`${url}/catalogues/7/export`, { headers, signal: client.signal });
    const [, serverResponse] = (await request) as [unknown, ServerResponse];
    await paused.passed;

    async function disconnect(): Promise<void> {
      client.abort();
      await once(serverResponse, 'close');
      await settle();
    }

    return { response, source, disconnect, resume: resumed.open };
  }

  /** Starts an import on another instance, and resolves once it waits. `seen` is the source's state at its turn. */
  async function startImport(source: object) {
    const isWaiting = contended(`nestlock:${CATALOGUE}`);
    const seen = service().run(CATALOGUE, () => ({ ...source }), { waitTimeout: '1m' });
    await Promise.race([isWaiting, seen]);
    return { seen };
  }

  it('holds the lock until the last row', async () => {
    const { response, source, resume } = await startExport();
    const { seen } = await startImport(source);

    resume();

    expect(await response.text()).toBe('sku,name\n"p1","Tea"\n"p2","Milk, whole"\n"p3","12"" plate"\n');
    expect(response.headers.get('content-type')).toContain('text/csv');
    expect(await seen).toEqual({ rows: 3, isClosed: true });
  });

  it('releases the lock after the step during which the client disconnects', async () => {
    const { source, disconnect, resume } = await startExport();
    await disconnect();
    const { seen } = await startImport(source);

    resume();

    expect(await seen).toEqual({ rows: 2, isClosed: true });
  });

  it('fails the download if the lock is lost, although the status is a success', async () => {
    const { backend, locks } = withBackend();
    const { response, resume } = await startExport(locks);

    backend.lose(CATALOGUE);
    resume();

    expect(response.status).toBe(200);
    await expect(response.text()).rejects.toThrow('terminated');
  });
});

it("a returned stream cannot lock its route's key", async () => {
  async function* readProducts() {
    const locks = app.get(LockService);
    await locks.run('catalogue:7', () => 0, { waitTimeout: 50 }).catch((error: Error) => console.log(error.name));
    yield { sku: 'p1', name: 'Tea' };
  }
  const block = example('streaming', 'class CatalogueController');
  const { CatalogueController } = await load(block, {}, { context: { readProducts } });
  const { app, url } = await serve({ imports: [locked()], controllers: [CatalogueController] });

  const response = await fetch(`${url}/catalogues/7/export`, { headers: { connection: 'close' } });
  await response.text();

  expect(printed).toEqual(['LockTimeoutError']);
});

expectAllToHaveRun('streaming');
