import { SpanStatusCode, context, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
import { DistributedLock, LockService, LockTimeoutError } from 'nestlock';
import { TestLockBackend, attachLocks } from 'nestlock/testing';
import diagnostics, { type TracingChannel } from 'node:diagnostics_channel';
import { until } from '../support/servers/until';
import { readPage } from './pages';
import { expectAllToHaveRun, run } from './run';

const [traceFile, start] = readPage('docs/guide/tracing.md').blocks.filter(({ lang }) => lang === 'ts');
const traceExporter = new InMemorySpanExporter();

/** A minimal fake of `NodeSDK`, because the real package would install 70 packages. */
class NodeSDK {
  start(): void {
    const spanProcessors = [new SimpleSpanProcessor({ exporter: traceExporter })];
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
  }
}

class Tickets {
  @DistributedLock('event:{eventId}', { waitTimeout: 20 })
  async reserve(eventId: string, query: () => unknown) {
    await span(`SELECT ${eventId}`, query);
  }
}

function span(name: string, work: () => unknown): Promise<void> {
  return trace.getTracer('test').startActiveSpan(name, async (active) => {
    try {
      await work();
    } finally {
      active.end();
    }
  });
}

/** Returns the exported spans as `name < parent < …`, in the order in which they ended. */
function spans(): string[] {
  const all = new Map(traceExporter.getFinishedSpans().map((each) => [each.spanContext().spanId, each]));
  const path = (id: string | undefined): string[] => {
    const each = all.get(id ?? '');
    return each ? [each.name, ...path(each.parentSpanContext?.spanId)] : [];
  };
  return [...all.keys()].map((id) => path(id).join(' < '));
}

// Records the subscriptions to tracing channels.
const subscribeAll = jest.spyOn(
  Object.getPrototypeOf(diagnostics.tracingChannel('any')) as TracingChannel,
  'subscribe',
);

const backend = new TestLockBackend();
const locks = new LockService({ backend });
const tickets = attachLocks(new Tickets(), locks);

beforeAll(async () => {
  const modules = {
    '@opentelemetry/sdk-node': { NodeSDK },
    './trace-locks.js': await run(traceFile!),
  };
  await run(start!, { context: { traceExporter }, modules });
});
afterEach(() => traceExporter.reset());
afterAll(async () => {
  subscribeAll.mock.calls.forEach(([all], i) => subscribeAll.mock.contexts[i]!.unsubscribe(all));
  await locks.close();
});

it('a trace contains the wait, the hold and the query, even after a hand-off', async () => {
  let release!: () => void;
  const first = span('first', () => tickets.reserve('rock', () => new Promise<void>((resolve) => (release = resolve))));
  await until('the query', () => release !== undefined);
  const second = span('second', () => locks.run('event:rock', () => span('UPDATE', () => 1), { label: 'event' }));
  release();
  await Promise.all([first, second]);
  expect(spans().sort()).toEqual([
    'SELECT rock < hold event:{eventId} < first',
    'UPDATE < hold event < second',
    'acquire event < second',
    'acquire event:{eventId} < first',
    'first',
    'hold event < second',
    'hold event:{eventId} < first',
    'second',
  ]);
});

it('the spans of a timeout and of a failed section contain their errors', async () => {
  const release = await backend.holdElsewhere('event:jazz');
  await expect(tickets.reserve('jazz', () => 1)).rejects.toThrow(LockTimeoutError);
  await release();
  await expect(locks.run('k', () => Promise.reject(new RangeError('mine')))).rejects.toThrow('mine');
  expect(traceExporter.getFinishedSpans()).toMatchObject([
    {
      name: 'acquire event:{eventId}',
      attributes: { 'nestlock.keys': ['event:jazz'], 'error.type': 'LOCK_TIMEOUT' },
      status: { code: SpanStatusCode.ERROR, message: expect.stringContaining('is held by another') },
    },
    { name: 'acquire lock', status: { code: SpanStatusCode.UNSET } },
    { name: 'hold lock', attributes: { 'error.type': 'RangeError' }, status: { message: 'RangeError: mine' } },
  ]);
});

expectAllToHaveRun('tracing');
