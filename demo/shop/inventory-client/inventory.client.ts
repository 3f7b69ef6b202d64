import { BadGatewayException, Inject, Injectable, NotFoundException } from '@nestjs/common';
import type { Lock } from 'nestlock';
import { StaleWriteException } from './stale-write.exception';

export const INVENTORY_URL = Symbol('INVENTORY_URL');

/** An HTTP client for the inventory, which has no transactions. */
@Injectable()
export class InventoryClient {
  constructor(@Inject(INVENTORY_URL) private readonly url: string) {}

  /**
   * Reads a document. Before an update, pass the document's lock: the inventory then rejects writes from earlier holders,
   * which have lower fencing tokens.
   *
   * @throws NotFoundException, StaleWriteException
   */
  get<T>(path: string[], lock?: Lock): Promise<T> {
    return this.request<T>('GET', path, fencedRequest(lock));
  }

  /**
   * Writes a document. Sends the lock's fencing token, so that the inventory rejects the write after an undetected loss of
   * the lock. A detected loss aborts the request.
   *
   * @throws StaleWriteException
   */
  async put(path: string[], value: unknown, lock: Lock | undefined): Promise<void> {
    await this.request('PUT', path, { body: JSON.stringify(value), ...fencedRequest(lock) });
  }

  async post(path: string, value: unknown): Promise<void> {
    await this.request('POST', [path], { body: JSON.stringify(value) });
  }

  private async request<T>(method: string, path: string[], init: RequestInit = {}): Promise<T> {
    const response = await fetch(`${this.url}/${path.map(encodeURIComponent).join('/')}`, { method, ...init });
    // Always read the body, so that the connection can be reused.
    const answer = (await response.json()) as T & { message?: string };
    if (response.ok) return answer;
    if (response.status === 404) throw new NotFoundException(answer.message);
    if (response.status === 412) throw new StaleWriteException();
    throw new BadGatewayException(`The inventory answered ${response.status}: ${answer.message}`);
  }
}

function fencedRequest(lock: Lock | undefined): RequestInit {
  return lock ? { headers: { 'x-fencing-token': String(lock.fencingToken) }, signal: lock.signal } : {};
}
