// Reads from stack traces whether a transaction awaits a locked call. The answer only decides whether the call is
// refused or delayed. docs/internals/guarantees.md lists the two class names below among the assumptions about Nest.
import { awaiting, callers, type Frame } from '../sections/awaiting';
import { CALLBACK, type WatchedTransaction, watchedTransactions } from './watched-transactions';

/** Describes who awaits a call. */
export interface Awaiters {
  /** The transactions that await the call, innermost first. */
  readonly transactions: readonly WatchedTransaction[];
  /** The transactions that await the call through `emitAsync()`. Nest only logs the error of such a call. */
  readonly throughEmitter: readonly WatchedTransaction[];
  /** Whether the call is made for an event of `emit()` or of the CQRS event bus, and no transaction awaits it. */
  readonly isDetached: boolean;
}

const NOBODY: Awaiters = { transactions: [], throughEmitter: [], isDetached: false };

/** Finds who awaits the caller. It misses a transaction that awaits through RxJS, or does not await the call yet. */
export async function findAwaiters(): Promise<Awaiters> {
  if (watchedTransactions().length === 0) return NOBODY;

  const isOnEventBus = callers().some(isEventBus);
  const frames = await awaiting();
  const running = watchedTransactions().filter(({ isRunning }) => isRunning);

  const transactions: WatchedTransaction[] = [];
  const throughEmitter: WatchedTransaction[] = [];
  let hasPassedEmitter = false;
  for (const frame of frames) {
    hasPassedEmitter ||= isEmitter(frame);
    const transaction = frame.name === CALLBACK ? running[transactions.length] : undefined;
    if (!transaction) continue;

    transactions.push(transaction);
    if (hasPassedEmitter) throughEmitter.push(transaction);
    hasPassedEmitter = false;
  }

  // With `emitAsync()`, the frame of `Promise.all` follows that of the emitter.
  const outermost = frames.at(-1);
  const isEmitted = outermost !== undefined && isEmitter(outermost);
  const isDetached = transactions.length === 0 && (isEmitted || isOnEventBus);
  return { transactions, throughEmitter, isDetached };
}

/** Checks for the function of @nestjs/event-emitter that awaits a listener. */
function isEmitter({ where }: Frame): boolean {
  return where.startsWith('EventSubscribersLoader.');
}

/** Checks for the function of @nestjs/cqrs that passes an event to its handlers and sagas. */
function isEventBus({ where }: Frame): boolean {
  return where === 'DefaultPubSub.publish';
}
