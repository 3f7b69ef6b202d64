import diagnostics from 'node:diagnostics_channel';

/**
 * Records subscriptions to diagnostics channels, and returns a function that removes them. The channels are global to the process, which
 * also runs other test files.
 */
export function recordSubscriptions(): () => void {
  const { mock } = jest.spyOn(diagnostics, 'subscribe');
  return () => mock.calls.forEach(([name, listener]) => diagnostics.unsubscribe(name, listener));
}
