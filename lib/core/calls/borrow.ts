import type { Hold } from '../holding/hold';
import type { LockEngine } from '../lock-engine';
import type { Loan, RetainedLocks } from '../sections/retained-locks';
import type { RunCall } from '../sections/run-call';
import { byKey } from '../sections/sections';
import { until } from '../waiting/keyed-mutex';

/**
 * Reuses the locks that the incoming request kept from earlier calls, once no other call uses them.
 * Then acquires the other keys.
 */
export async function borrow(
  engine: LockEngine,
  retained: RetainedLocks,
  keys: readonly string[],
  call: RunCall<unknown>,
): Promise<{ own: readonly Hold[]; loan: Loan }> {
  const { options } = call;
  const { retains = false } = call.origin;
  const returned = (signal: AbortSignal): Promise<void> => until(retained.nextReturn(), signal);
  while (retained.isInUse(engine, keys, options)) {
    await engine.waitOutside(keys, call, returned, { isInside: true });
  }

  const loan = retained.lend(engine, keys, options, retains);
  const own = [...loan.holds];
  try {
    const others = keys.filter((key) => !own.some((hold) => hold.key === key));
    if (others.length === 1) {
      const hold = await engine.hold(others[0]!, call);
      own.push(hold);
    } else {
      const holds = await engine.holdAll(others, call);
      own.push(...holds);
    }

    for (const hold of loan.holds) hold.assertHeld();
    return { own: byKey(own), loan };
  } catch (error) {
    const notKept = loan.end(own, { error });
    for (const hold of notKept) void hold.end({ error });
    throw error;
  }
}
