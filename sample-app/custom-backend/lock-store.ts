import { Redis } from 'ioredis';
import { type Claim, LockUnavailableError } from 'nestlock/core';

const ACQUIRE = `
  local holder = redis.call('GET', KEYS[1])
  if holder and holder ~= ARGV[1] then return 0 end
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
  return redis.call('INCR', KEYS[2])`;

const RENEW = `
  if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
  return redis.call('PEXPIRE', KEYS[1], ARGV[2])`;

const RELEASE = `
  if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
  return redis.call('DEL', KEYS[1])`;

export class LockStore {
  private client: Redis | undefined;

  constructor(
    private readonly url: string,
    private readonly namespace = 'locks',
  ) {}

  /** Resolves with a new fencing token, or with `null` if the lock has another holder. */
  async acquire(claim: Claim): Promise<bigint | null> {
    const token = await this.run(ACQUIRE, claim);
    return token === 0 ? null : BigInt(token);
  }

  /** Resolves with `false` if the lock was lost. */
  async renew(claim: Claim): Promise<boolean> {
    return (await this.run(RENEW, claim)) === 1;
  }

  /** Resolves with `false` if the lock was lost. */
  async release(claim: Claim): Promise<boolean> {
    return (await this.run(RELEASE, claim)) === 1;
  }

  close(): void {
    this.client?.disconnect();
    this.client = undefined;
  }

  private async run(script: string, { key, holder, ttl }: Claim): Promise<number> {
    const lockKey = `${this.namespace}:lock:${JSON.stringify(key)}`; // JSON also distinguishes keys that are not valid Unicode
    const tokenKey = `${this.namespace}:token`;

    try {
      this.client ??= this.connect();
      return (await this.client.eval(script, 2, lockKey, tokenKey, holder, Math.ceil(ttl))) as number;
    } catch (cause) {
      throw new LockUnavailableError('The request to the lock store failed.', { cause });
    }
  }

  private connect(): Redis {
    const client = new Redis(this.url, { commandTimeout: 5_000, maxRetriesPerRequest: 0 });
    client.on('error', () => {}); // the commands reject too
    return client;
  }
}
