import { setTimeout as sleep } from 'node:timers/promises';
import type { DataSource } from 'typeorm';
import { createBackend } from '../shop/backends';
import { openDatabase } from '../shop/database/open-database';
import { createTables, dropTables } from '../shop/database/tables';
import { isDatabase } from '../shop/database/urls';
import type { Sale } from '../../sample-app/src/events/sale.interface';
import type { InventoryStats } from '../inventory/inventory-server';
import { REPORT_INTERVAL, type ReportRun } from '../shop/reports/recorded-sales-report';
import { keepsLedger } from '../shop/strategies';
import type { StockAuditor, Probe } from './stock-auditor';
import type { Answer } from '../fleet/buy-tickets';
import { ChildProcesses } from '../fleet/child-processes';
import type { Flags } from './parse-flags';
import { HttpClient } from '../fleet/http-client';
import { InventoryAuditor } from './inventory-auditor';
import { LedgerAuditor } from './ledger-auditor';
import { inParallel, openConnections, runBuyers } from './load-generator';
import type { Progress } from './progress-line';

export interface PhaseResult {
  readonly seats: number;
  readonly answers: readonly Answer[];
  /** The duration of the sale, in ms. */
  readonly duration: number;
  /** The time until the last seat was sold, in ms. Later buyers only receive "sold out". */
  readonly timeToLastSale: number;
  /** The longest interval between two sales, in ms. */
  readonly longestPause: number;
  readonly ledger: readonly Sale[];
  /** The seats that are left, according to the inventory or the database. */
  readonly seatsLeft: number;
  /** The maximum number of invoices that were printed at once. */
  readonly printsPeak: number;
  /** The result of a deliberate write that must have no effect. `undefined` in the phase without locks. */
  readonly probe: Probe | undefined;
  /** The number of report runs for each cron tick. */
  readonly runsPerTick: readonly number[];
  /** The recorded runs of the report job. */
  readonly runs: readonly ReportRun[];
  readonly pods: readonly string[];
  readonly replaced: number;
  readonly crashed: boolean;
}

export interface Phase extends Pick<
  Flags,
  'backend' | 'strategy' | 'processes' | 'rolling' | 'crash' | 'buyers' | 'seats' | 'picture'
> {
  readonly locking: boolean;
  readonly lockUrl: string | undefined;
  readonly progress: Progress;
  readonly signal: AbortSignal;
}

const EVENT = 'concert';
/** How long a replaced process may still receive requests, in ms. */
const DRAIN_DELAY = 200;
/** How long the lock of a killed process may block other processes, in ms. The ttl is short because the sale is short. */
export const CRASH_TTL = 4_000;
/** The number of invoices to request, all at once. */
const INVOICES = 60;
/** The number of cron ticks to wait for. */
const TICKS = 2;
/** How long after its scheduled time a tick is counted, in ms. By then, no process is still running the tick's job. */
const TICK_AGE = 0.75 * REPORT_INTERVAL;
/** The longest time to wait for the ticks, in ms. */
const TICKS_TIMEOUT = 15_000;
/** How many ticks the picture shows. */
export const PICTURE_TICKS = 4;

/** Starts a new shop, runs the buyers, and collects the results. */
export async function runPhase(phase: Phase): Promise<PhaseResult> {
  const { backend, lockUrl, seats } = phase;
  if (!isDatabase(backend)) return run(phase);

  await using cleanup = new AsyncDisposableStack();
  const dataSource = await openDatabase(backend, lockUrl);
  cleanup.defer(() => dataSource.destroy());
  // Ignore errors: if the database is unavailable, the outage has already been reported.
  cleanup.defer(() => dropTables(dataSource).catch(() => {}));

  await dropTables(dataSource);
  await createTables(dataSource, { [EVENT]: { name: 'The event', seats } });
  return await run(phase, dataSource);
}

async function run(phase: Phase, dataSource?: DataSource): Promise<PhaseResult> {
  const failure = new AbortController();
  const signal = AbortSignal.any([phase.signal, failure.signal]);

  await using cleanup = new AsyncDisposableStack();
  const children = new ChildProcesses({ failed: (reason) => failure.abort(reason) });
  cleanup.defer(() => children.stop());
  const client = new HttpClient(signal);
  cleanup.defer(() => client.close());

  try {
    phase.progress.update(`${title(phase)}: starting the inventory and the app (${phase.processes} × node) …`);
    const inventory = await children.start('inventory.process.js', { args: [EVENT, String(phase.seats)] });
    const auditor = createAuditor(phase, inventory, client, dataSource);
    cleanup.defer(() => auditor.close());
    const pods: string[] = [];
    const start = () => {
      pods.push(`pod ${pods.length + 1}`);
      return startApp(phase, inventory, children, pods.at(-1)!);
    };
    const urls = await Promise.all(Array.from({ length: phase.processes }, start));
    const sale = sell(phase, urls, client);
    const disturb = async () => ({
      crashed: phase.crash && phase.locking && (await crashOne(urls, start, children, sale)),
      replaced: phase.rolling && phase.locking ? await replaceAll(urls, start, children) : 0,
    });
    const [sold, disturbed] = await Promise.all([sale, disturb()]);
    signal.throwIfAborted();
    const invoices = await printInvoices(phase, urls, client, sold.answers);
    const runs = await awaitTicks(phase, urls[0]!, client);
    const stock = await auditor.read();
    const { prints } = await client.get<InventoryStats>(`${inventory}/stats`);
    const probe = phase.locking ? await auditor.probe() : undefined;
    phase.progress.done(`${title(phase)}: ${describe(sold.answers)}, invoices printed: ${invoices}.`);
    return {
      seats: phase.seats,
      ...sold,
      ...stock,
      printsPeak: prints.peak,
      runsPerTick: perTick(runs),
      runs,
      pods: pods.slice(0, phase.processes),
      probe,
      ...disturbed,
    };
  } catch (error) {
    // If the demo was aborted, throw the abort reason, which is more informative than the error of the interrupted HTTP request.
    signal.throwIfAborted();
    throw error;
  }
}

function createAuditor(
  { backend, lockUrl: url, strategy }: Phase,
  inventory: string,
  client: HttpClient,
  dataSource: DataSource | undefined,
): StockAuditor {
  if (!dataSource || !keepsLedger(strategy)) return new InventoryAuditor(inventory, EVENT, client);
  return new LedgerAuditor(dataSource, EVENT, createBackend(backend, { url, strategy }));
}

function startApp(
  { locking, backend, lockUrl, strategy, crash }: Phase,
  inventory: string,
  children: ChildProcesses,
  pod: string,
) {
  const env = {
    PORT: '0',
    POD_NAME: pod,
    INVENTORY_URL: inventory,
    LOCKING: locking ? 'on' : 'off',
    LOCK_BACKEND: backend,
    LOCK_URL: lockUrl,
    LOCK_TTL: crash ? `${CRASH_TTL}ms` : undefined,
    LOCK_STRATEGY: strategy,
  };
  return children.start('app.process.js', { env });
}

/** Replaces the processes one by one, as in a deployment. The old process completes its open requests. */
async function replaceAll(urls: string[], start: () => Promise<string>, children: ChildProcesses): Promise<number> {
  for (const [index, old] of [...urls].entries()) {
    urls[index] = await start();
    await sleep(DRAIN_DELAY);
    await children.end(old);
  }
  return urls.length;
}

/**
 * Kills a process while it holds the event's lock, and starts a replacement.
 *
 * @throws Error if the sale ends first
 */
async function crashOne(
  urls: string[],
  start: () => Promise<string>,
  children: ChildProcesses,
  sale: Promise<unknown>,
) {
  const isOver = sale.then(() => {
    throw new Error('The sale ended before a process could crash. Use more buyers: --buyers 1500');
  });
  await Promise.race([isOver, children.end(urls[0]!, { crash: true })]);
  urls.shift();
  urls.push(await start());
  return true;
}

async function sell({ buyers, progress, ...phase }: Phase, urls: readonly string[], client: HttpClient) {
  const answers: Answer[] = [];
  let timeToLastSale = 0;
  let longestPause = 0;
  const onAnswer = (answer: Answer) => {
    answers.push(answer);
    if (answer.outcome === 'sold') {
      const time = performance.now() - start;
      longestPause = Math.max(longestPause, time - timeToLastSale);
      timeToLastSale = time;
    }
    progress.update(`${title(phase)}: ${answers.length} of ${buyers} buyers answered; ${describe(answers)}`);
  };
  await openConnections({ urls, eventId: EVENT, client });
  const start = performance.now();
  await runBuyers({ urls, eventId: EVENT, buyers, client, onAnswer });
  return { answers, duration: performance.now() - start, timeToLastSale, longestPause };
}

async function printInvoices(phase: Phase, urls: readonly string[], client: HttpClient, answers: readonly Answer[]) {
  const sales = answers.flatMap(({ saleId }) => saleId ?? []).slice(0, INVOICES);
  let printed = 0;
  await inParallel(sales.length, INVOICES, async (index) => {
    const { status } = await client.send('POST', `${urls[index % urls.length]}/invoices/${sales[index]}`);
    if (status !== 201) throw new Error(`An invoice could not be printed: ${status}`);
    phase.progress.update(`${title(phase)}: ${++printed} of ${sales.length} invoices printed`);
  });
  return printed;
}

/** Waits until the report job has run for the required number of ticks. */
async function awaitTicks(phase: Phase, url: string, client: HttpClient): Promise<ReportRun[]> {
  const deadline = performance.now() + TICKS_TIMEOUT;
  const wanted = phase.picture === undefined ? TICKS : PICTURE_TICKS + 1;
  for (;;) {
    const all = await client.get<ReportRun[]>(`${url}/reports`);
    const runs = all.filter(({ tick }) => Date.now() - tick > TICK_AGE);
    const ticks = perTick(runs).length;
    if (ticks >= wanted || performance.now() > deadline) return runs;
    phase.progress.update(`${title(phase)}: waiting for the report job (${ticks} of ${wanted} ticks)`);
    await sleep(100, undefined, { signal: phase.signal });
  }
}

function perTick(runs: readonly ReportRun[]): number[] {
  const counts = new Map<number, number>();
  for (const { tick } of runs) counts.set(tick, (counts.get(tick) ?? 0) + 1);
  return [...counts.values()];
}

const title = ({ locking }: Pick<Phase, 'locking'>) => (locking ? 'Locking on' : 'Locking off');

function describe(answers: readonly Answer[]): string {
  const sold = answers.filter(({ outcome }) => outcome === 'sold');
  const seats = sold.reduce((sum, answer) => sum + answer.seats, 0);
  return `seats sold: ${seats}, buyers refused: ${answers.length - sold.length}`;
}
