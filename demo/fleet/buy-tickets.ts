import type { HttpClient } from './http-client';

export interface Answer {
  readonly outcome: 'sold' | 'soldOut' | 'busy' | 'failed' | 'unanswered';
  readonly seats: number;
  /** The response time, in ms. */
  readonly waited: number;
  readonly saleId: string | undefined;
  readonly problem: string | undefined;
}

export interface Order {
  readonly eventId: string;
  readonly buyer: string;
  readonly seats: number;
}

const REFUSALS: Readonly<Record<string, 'soldOut' | 'busy'>> = {
  SOLD_OUT: 'soldOut',
  LOCK_TIMEOUT: 'busy',
  LOCK_CONFLICT: 'busy',
};

/** Sends one order to the instance at `url`. Never rejects. */
export async function buy(client: HttpClient, url: string, { eventId, buyer, seats }: Order): Promise<Answer> {
  const start = performance.now();
  const { status, body } = await ask(client, `${url}/events/${eventId}/tickets`, { buyer, seats });
  const waited = performance.now() - start;
  const outcome = status === 201 ? 'sold' : status === 0 ? 'unanswered' : (REFUSALS[body.code ?? ''] ?? 'failed');
  const problem = outcome === 'failed' || outcome === 'unanswered' ? `${status}: ${body.message}` : undefined;
  return { outcome, seats, waited, saleId: body.id, problem };
}

/** Posts the order. Reports a connection error as status 0, so that the error affects only this buyer. */
async function ask(client: HttpClient, url: string, order: object) {
  try {
    return await client.send<{ id?: string; code?: string; message?: string }>('POST', url, order);
  } catch (error) {
    return { status: 0, body: { message: (error as Error).message, id: undefined, code: undefined } };
  }
}
