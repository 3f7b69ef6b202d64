import type { Mutant } from '../mutant';

export const nest: readonly Mutant[] = [
  {
    name: 'on-busy-hides-inner-timeout',
    breaks: 'onBusy does not apply to the timeout of another lock inside the method.',
    file: 'nest/locked-method.ts',
    from: 'if (hasStarted || !(error',
    to: 'if (!(error',
    suspects: ['nest/on-busy.test.ts'],
  },
  {
    name: 'super-of-other-instance',
    breaks: 'Only a call of super on the same instance joins the lock of an override.',
    file: 'nest/locked-method.ts',
    from: 'instance === self && ',
    to: '',
    suspects: ['nest/reentry.test.ts'],
  },
  {
    name: 'stream-outlives-lock',
    breaks: 'An Observable ends as soon as its lock is lost.',
    file: 'nest/locked-stream.ts',
    from: "lock?.signal.addEventListener('abort', () => stop.next(), { once: true });",
    to: '',
    suspects: ['nest/observables.test.ts'],
  },
  {
    name: 'second-subscription',
    breaks: 'The Observable of an async method runs only once, under its lock.',
    file: 'nest/locked-stream.ts',
    from: "state = 'subscribed';",
    to: '',
    suspects: ['nest/observables.test.ts'],
  },
  {
    name: 'lock-of-any-application',
    breaks: 'An instance made by hand is refused if it is unclear whose locks it should use.',
    file: 'nest/lock-service-ref.ts',
    from: 'only?.service && others.length === 0',
    to: 'only?.service',
    suspects: ['nest/not-ready.test.ts'],
  },
  {
    name: 'empty-key-part',
    breaks: 'An empty value for a placeholder is refused, since unrelated calls would share a lock.',
    file: 'nest/method-key.ts',
    from: "typeof value === 'string' && value !== ''",
    to: "typeof value === 'string'",
    suspects: ['nest/keys.test.ts'],
  },
];
