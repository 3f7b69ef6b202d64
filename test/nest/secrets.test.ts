import { Controller, Get, Param } from '@nestjs/common';
import { LockService, memoryBackend } from 'nestlock';
import fastify from 'fastify';
import { serve, withBackend } from './support';

const KEY = 'mail:ada@example.org';

/** Calls that fail, each for a different reason: the lock is busy, lost or re-entered, or the service has shut down. */
const FAILURES: Record<string, (locks: LockService) => Promise<unknown>> = {
  async 'a busy lock'(locks) {
    await locks.acquire(KEY);
    return locks.run(KEY, () => 1, { waitTimeout: 5 });
  },
  async 'a lost lock'(locks) {
    return locks.run(KEY, () => new Promise((resolve) => setTimeout(resolve, 20)), { maxHold: 5 });
  },
  async 'a released lock'(locks) {
    const lock = await locks.acquire(KEY);
    await lock.release();
    lock.assertHeld();
  },
  async 'a lock within itself'(locks) {
    return locks.run(KEY, async () => locks.run(KEY, () => 1));
  },
  async 'a lock after the shutdown'(locks) {
    await locks.close();
    return locks.run(KEY, () => 1);
  },
  async 'a key that is too long'(locks) {
    return locks.run(KEY.repeat(99), () => 1);
  },
  async 'half of a character in a key'(locks) {
    return locks.run(`${KEY}\ud83d`, () => 1);
  },
  async 'a token of several keys'(locks) {
    return locks.run([KEY, 'other'], (lock) => String(lock.fencingToken));
  },
};

it.each(Object.entries(FAILURES))(
  'Fastify, which sends the message of every error, does not tell the key: %s',
  async (_, fail) => {
    const app = fastify();
    app.get('/', () => fail(new LockService({ backend: memoryBackend() })));
    const response = await fetch(await app.listen({ port: 0, host: '127.0.0.1' }));
    expect(response.status).toBeGreaterThanOrEqual(400);
    expect(await response.text()).not.toContain('ada');
    await app.close();
  },
);

@Controller()
class Mails {
  constructor(private readonly locks: LockService) {}

  @Get(':what')
  async fail(@Param('what') what: string) {
    return FAILURES[what]!(this.locks);
  }
}

it.each(Object.keys(FAILURES))('Nest does not tell the key, even with exceptionFilter: false: %s', async (what) => {
  const { locks } = withBackend({ exceptionFilter: false });
  const { url } = await serve({ imports: [locks], controllers: [Mails] });
  const response = await fetch(`${url}/${encodeURIComponent(what)}`);
  expect(response.status).toBeGreaterThanOrEqual(400);
  expect(await response.text()).not.toContain('ada');
});
