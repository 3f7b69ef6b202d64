import { LeaseRows } from '../../lib/backends/kit/lease/rows';

/** Runs an action that uses a lease backend. Returns the backend's access to its rows, for tests of single statements. */
export async function rowsUsedBy(action: () => Promise<unknown>): Promise<LeaseRows> {
  const send = jest.spyOn(LeaseRows.prototype, 'send');
  try {
    await action();
    return send.mock.contexts[0] as LeaseRows;
  } finally {
    send.mockRestore();
  }
}
