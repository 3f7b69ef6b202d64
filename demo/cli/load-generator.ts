import { type Answer, buy } from '../fleet/buy-tickets';
import type { HttpClient } from '../fleet/http-client';

export interface Load {
  /** The URLs of the instances. Buyers are distributed round-robin. */
  readonly urls: readonly string[];
  readonly eventId: string;
  readonly buyers: number;
  readonly client: HttpClient;
  readonly onAnswer: (answer: Answer) => void;
}

/** The number of concurrent buyers. */
const AT_ONCE = 100;

/** The numbers of seats that successive buyers want. */
const SEATS_WANTED = [1, 2, 1, 4, 1, 2, 1, 1] as const;
export const MOST_SEATS_WANTED = Math.max(...SEATS_WANTED);

/** Opens the connections in advance, so that the measurement excludes the TCP handshakes. */
export async function openConnections({ urls, eventId, client }: Omit<Load, 'buyers' | 'onAnswer'>): Promise<void> {
  await inParallel(AT_ONCE, AT_ONCE, async (index) => {
    await client.get(`${urls[index % urls.length]}/events/${eventId}`);
  });
}

export async function runBuyers({ urls, eventId, buyers, client, onAnswer }: Load): Promise<void> {
  await inParallel(buyers, AT_ONCE, async (index) => {
    const seats = SEATS_WANTED[index % SEATS_WANTED.length]!;
    onAnswer(await buy(client, urls[index % urls.length]!, { eventId, buyer: `buyer-${index + 1}`, seats }));
  });
}

/** Runs `count` tasks, at most `limit` at the same time. */
export async function inParallel(count: number, limit: number, task: (index: number) => Promise<void>): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) await task(next++);
  };
  await Promise.all(Array.from({ length: Math.min(limit, count) }, worker));
}
