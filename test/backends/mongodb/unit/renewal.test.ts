import { memoryBackend } from '../../../../lib/backends/memory/memory.backend';
import { mongoBackend } from '../../../../lib/backends/mongodb';
import { LockService } from '../../../../lib/core/lock-service';
import { FakeClock } from '../../../../lib/testing';

const SECONDS = Array.from({ length: 21 }, (_, i) => i);

test.each(SECONDS)(
  "MongoDB's renewal schedule keeps a default lease through 24 s of outage from second %i",
  async (start) => {
    const clock = new FakeClock();
    const store = memoryBackend({ clock });
    const renew = store.renew.bind(store);
    let isDown = false;
    const backend = Object.assign(store, { renewsAfter: mongoBackend('mongodb://localhost/app').renewsAfter });
    backend.renew = (grants) => (isDown ? Promise.reject(new Error('no primary')) : renew(grants));
    const lock = await new LockService({ backend, warn: () => undefined }).acquire('k');
    await clock.advance(start * 1_000);
    isDown = true;
    await clock.advance(24_000);
    isDown = false;
    await clock.advance(60_000);
    expect(lock.held).toBe(true);
    await lock.release();
  },
);
