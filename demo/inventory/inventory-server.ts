// The inventory simulates a third-party service without transactions: concurrent read-modify-write sequences overwrite each
// other's updates. The inventory uses neither Nest nor nestlock.
//
//   GET|PUT /events/:id, /carts/:id   documents; GET /events lists the events
//   GET|POST /sales, /runs            append-only lists
//   POST /prints                      prints an invoice, with a delay
//   GET /stats                        statistics
import { type IncomingMessage, type Server, type ServerResponse, createServer } from 'node:http';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { FencedDocuments } from './fenced-documents';
import { HttpError } from './http-error';
import { type SampleEvents, SAMPLE_EVENTS } from '../../sample-app/src/storage/sample-events';

export interface InventoryOptions {
  /** Default: any free port. */
  readonly port?: number;
  /** The initial events: id → name and seats. */
  readonly events?: SampleEvents;
  /** How long it takes to read or write a document, in ms. Default: 3. */
  readonly accessTime?: number;
  /** How long it takes to print an invoice, in ms. Default: 25. */
  readonly printTime?: number;
  /** Called whenever an entry is appended to one of the lists (`sales` or `runs`). */
  readonly onEntry?: (list: string, entry: unknown) => void;
}

export interface Inventory {
  readonly url: string;
  close(): Promise<void>;
}

export interface InventoryStats {
  /** The number of requests that were rejected because of a stale fencing token. */
  readonly staleRefused: number;
  /** The number of invoices that are being printed, and the maximum so far. */
  readonly prints: { readonly now: number; readonly peak: number };
}

export async function startInventory(options: InventoryOptions = {}): Promise<Inventory> {
  const service = new InventoryService(options);
  // Never close an idle connection: on a busy machine, a client might be reusing the connection at that moment.
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => void service.handle(request, response));
  server.listen(options.port ?? 0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  return { url: `http://127.0.0.1:${port}`, close: () => close(server) };
}

class InventoryService {
  private readonly documents = new FencedDocuments(['events', 'carts']);
  private readonly lists: Record<string, unknown[]> = { sales: [], runs: [] };
  private readonly prints = { now: 0, peak: 0 };
  private readonly accessTime: number;
  private readonly printTime: number;
  private readonly onEntry: InventoryOptions['onEntry'];

  constructor({ events = SAMPLE_EVENTS, accessTime = 3, printTime = 25, onEntry }: InventoryOptions) {
    for (const [id, event] of Object.entries(events)) this.documents.write('events', id, { id, ...event });
    this.accessTime = accessTime;
    this.printTime = printTime;
    this.onEntry = onEntry;
  }

  async handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    try {
      const body = await readJson(request);
      reply(response, 200, await this.answer(request, body));
    } catch (error) {
      const status = error instanceof HttpError ? error.status : 500;
      reply(response, status, { message: error instanceof Error ? error.message : String(error) });
    }
  }

  private async answer({ method, url = '/', headers }: IncomingMessage, body: unknown): Promise<unknown> {
    const [name = '', id, ...rest] = url.slice(1).split('/').map(decodeURIComponent);
    const list = Object.hasOwn(this.lists, name) ? this.lists[name] : undefined;
    const route = `${method} ${rest.length > 0 ? 'unknown' : id === undefined ? 'whole' : 'one'}`;
    if (list && route === 'GET whole') return list;
    if (list && route === 'POST whole') {
      this.onEntry?.(name, body);
      return { count: list.push(body) };
    }
    if (name === 'prints' && route === 'POST whole') return this.print(body);
    if (name === 'stats' && route === 'GET whole') return this.stats();
    if (this.documents.has(name)) {
      await sleep(this.accessTime);
      if (route === 'GET whole') return this.documents.list(name);
      if (route === 'GET one') return this.documents.read(name, id!, headers['x-fencing-token']);
      if (route === 'PUT one') return this.documents.write(name, id!, body, headers['x-fencing-token']);
    }
    throw new HttpError(404, `There is no ${method} ${url}`);
  }

  private async print(body: unknown): Promise<unknown> {
    this.prints.peak = Math.max(this.prints.peak, ++this.prints.now);
    await sleep(this.printTime);
    this.prints.now--;
    return { printed: body };
  }

  private stats(): InventoryStats {
    return { staleRefused: this.documents.staleRefused, prints: { ...this.prints } };
  }
}

async function readJson(request: IncomingMessage): Promise<unknown> {
  let text = '';
  for await (const chunk of request.setEncoding('utf8')) text += chunk as string;
  if (text === '') return undefined;
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw new HttpError(400, 'The body is not valid JSON');
  }
}

function reply(response: ServerResponse, status: number, body: unknown): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}

async function close(server: Server): Promise<void> {
  const closed = once(server, 'close');
  server.close();
  server.closeAllConnections();
  await closed;
}
