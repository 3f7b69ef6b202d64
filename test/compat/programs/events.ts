// Subscribers of diagnostics channels that read, copy and clone the message.
import { subscribe } from 'node:diagnostics_channel';
import { LockService, type LockEvent } from 'nestlock';
import { TestLockBackend } from 'nestlock/testing';
import { outcome, type Questions } from '../program';

/** Returns the first event on each channel while a lock is acquired, contended, released and lost. */
async function messages(): Promise<Map<string, LockEvent>> {
  const heard = new Map<string, LockEvent>();
  const contended = new Promise<void>((resolve) => {
    for (const name of ['acquire', 'contended', 'lost', 'release']) {
      subscribe(`nestlock:${name}`, (message) => {
        const event = message as LockEvent;
        if (event.instance !== 'events') return;
        if (!heard.has(name)) heard.set(name, event);
        if (name === 'contended') resolve();
      });
    }
  });
  const backend = new TestLockBackend();
  const [a, b] = [1, 2].map(() => new LockService({ backend, instance: 'events' })) as [LockService, LockService];
  const first = await a.acquire('seat');
  const next = b.run('seat', () => backend.lose('seat'));
  await contended;
  await first.release();
  await outcome(() => next);
  return heard;
}

const heard = messages();
const ask = async (answer: (event: LockEvent) => unknown): Promise<unknown> =>
  [...(await heard)].map(([name, event]) => [name, answer(event)]);

const FIELDS = ['key', 'mode', 'backend', 'instance', 'waited', 'held', 'fence', 'reason'] as const;

export const questions: Questions = {
  fields: () => ask((event) => FIELDS.filter((field) => event[field] !== undefined)),
  'fence in a copy': () => ask((event) => typeof { ...event }.fence),
  'fence in a clone': () => ask((event) => typeof structuredClone(event).fence),
};
