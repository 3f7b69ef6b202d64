import { type Fixture, increment } from './support';

/** The statement that becomes the victim of a deadlock after `prepareDeadlock`. */
export const VICTIM = increment('theirs');

/**
 * Lets a rival MySQL transaction wait for the transaction behind `send`.
 * `ended` resolves when the rival has survived the deadlock, and has rolled back.
 */
export async function prepareDeadlock(
  fixture: Fixture,
  send: (sql: string) => Promise<unknown>,
): Promise<{ ended: Promise<void> }> {
  await fixture.query("INSERT INTO counters VALUES ('ours', 0), ('theirs', 0)");
  await send(increment('ours'));

  const rival = await fixture.pool(1).connect();
  await rival.query('START TRANSACTION');
  // InnoDB rolls back the transaction that has changed fewer rows.
  const weights = Array.from({ length: 100 }, (_, i) => `('weight ${i}', 0)`);
  await rival.query(`INSERT INTO counters VALUES ${weights.join(', ')}`);
  await rival.query(VICTIM);

  const waitAndRollBack = async (): Promise<void> => {
    await rival.query(increment('ours'));
    await rival.query('ROLLBACK');
    rival.release();
  };
  return { ended: waitAndRollBack() };
}
