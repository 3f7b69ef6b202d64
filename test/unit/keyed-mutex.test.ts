// The mutex orders the callers of one transaction, which the database does not exclude from each other.
import { setImmediate as flush } from 'node:timers/promises';
import { KeyedMutex } from '../../lib/core/waiting/keyed-mutex';
import { track } from './support';

const { signal: never } = new AbortController();

test.each(['before', 'during'])(
  'a caller that aborts %s its wait frees its own keys, but not the held key',
  async (moment) => {
    const mutex = new KeyedMutex();
    const releaseHolder = await mutex.take(['b'], never);
    const controller = new AbortController();

    if (moment === 'before') controller.abort('cancelled');
    const aborted = track(mutex.take(['a', 'b'], controller.signal));
    const nextOfA = track(mutex.take(['a'], never));
    const nextOfB = track(mutex.take(['b'], never));
    controller.abort('cancelled');
    await flush();

    expect(aborted.error).toBe('cancelled');
    expect([nextOfA.state, nextOfB.state]).toEqual(['fulfilled', 'pending']);

    releaseHolder();
    await flush();
    expect(nextOfB.state).toBe('fulfilled');
  },
);
