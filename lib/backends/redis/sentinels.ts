import { sleepUnref, systemClock } from '../../core/runtime/clock';
import type { OwnRedisClient } from './client';
import { isDeserted } from './failures';

/** What a sentinel says of the primary. In a partition, the greatest `epoch` belongs to the newest one. */
export interface PrimaryAddress {
  readonly host: string;
  readonly port: number;
  /** -1 if the user may not ask for it. */
  readonly epoch: number;
  /** Whether the sentinel itself does not reach it. */
  readonly isDown?: boolean;
}

/** How long the other sentinels are waited for after the first answer, besides the time that this one took, in ms. */
const MOMENT = 200;

/** How long a client stays with a primary that has lost its replicas, in ms. */
const DESERTED = 5_000;

/** Whether a client should ask the sentinels again after this error, since it may not have heard that the primary was replaced. */
export function mayBeReplaced(error: unknown, connectedAt: number): boolean {
  return isDeserted(error) && systemClock.now() > connectedAt + DESERTED;
}

/**
 * Resolves to the newest answer of sentinels that were all asked at once, or as the last one does if there is none. A sentinel that was left
 * behind by an old set-up may have the greatest epoch: it does not count if its primary is down and most of the others name another.
 */
export async function newestOf<T extends PrimaryAddress>(asked: readonly Promise<T | null>[]): Promise<T | null> {
  const since = systemClock.now();
  const answers: T[] = [];
  const first = new Promise<void>((resolve) => {
    const onAnswer = (answer: T | null): void => {
      if (!answer) return;
      answers.push(answer);
      resolve();
    };
    for (const each of asked) each.then(onAnswer, () => undefined);
  });
  const pause = (): Promise<void> => sleepUnref(systemClock, MOMENT + systemClock.now() - since);
  await Promise.race([Promise.allSettled(asked), first.then(pause)]);
  const votes = ({ host, port }: T): number =>
    answers.filter((each) => each.host === host && each.port === port).length;
  const isChosen = (each: T): boolean => votes(each) > asked.length / 2;
  const isDecided = answers.some(isChosen);
  const [newest] = answers
    .filter((each) => !each.isDown || !isDecided || isChosen(each))
    .sort((a, b) => b.epoch - a.epoch || votes(b) - votes(a));
  return newest ?? asked.at(-1)!;
}

/** What is in the answer to `SENTINEL master <name>`, a list of names and values. */
export function primaryIn(answer: unknown): PrimaryAddress {
  const words = answer as readonly string[];
  const valueOf = (name: string): string => words[words.indexOf(name) + 1]!;
  const isDown = /\b[so]_down\b/.test(valueOf('flags'));
  return { host: valueOf('ip'), port: Number(valueOf('port')), epoch: Number(valueOf('config-epoch')), isDown };
}

interface SentinelClient {
  sentinel(command: 'master', name: string): Promise<unknown>;
}

/** The part of ioredis that finds the primary. It asks one sentinel after the other, and believes the first one. */
interface Connector {
  readonly options: { readonly name: string };
  readonly sentinelIterator?: { next(): IteratorResult<object>; reset(moveCurrentToFirst: boolean): void };
  resolve(sentinel: object): Promise<PrimaryAddress | null>;
  resolveMaster(sentinel: SentinelClient): Promise<Pick<PrimaryAddress, 'host' | 'port'> | null>;
}

interface SentinelUser extends OwnRedisClient {
  readonly connector?: Connector;
  readonly options: { reconnectOnError?: ((error: Error) => unknown) | null };
}

/** Makes a client of ioredis connect to the newest primary that any of its sentinels knows. Does nothing without sentinels. */
export function followNewest(client: OwnRedisClient): void {
  const { connector, options } = client as SentinelUser;
  if (!connector?.sentinelIterator) return;
  const { sentinelIterator } = connector;
  const { name } = connector.options;
  const [resolve, resolveMaster] = [connector.resolve.bind(connector), connector.resolveMaster.bind(connector)];

  connector.resolveMaster = async (sentinel) => {
    const state = sentinel.sentinel('master', name).then(primaryIn, () => undefined);
    const address = await resolveMaster(sentinel);
    const { epoch = -1, isDown = false } = (await state) ?? {};
    return address && { ...address, epoch, isDown };
  };
  connector.resolve = async () => {
    sentinelIterator.reset(false);
    const newest = await newestOf([...{ [Symbol.iterator]: () => sentinelIterator }].map(resolve));
    if (newest) sentinelIterator.reset(false); // otherwise ioredis finds no next one, and begins again after a pause
    return newest;
  };

  let connectedAt = 0;
  client.on('ready', () => (connectedAt = systemClock.now()));
  const { reconnectOnError } = options;
  options.reconnectOnError = (error) => mayBeReplaced(error, connectedAt) || (reconnectOnError?.(error) ?? false);
}
