import { LEASE_BATCHES } from '../forced-batches';
import { WorkLog } from '../work-log';
import type { BackendChoice } from '../processes/backend-choice';
import { whereInstalled } from '../servers/left-out';
import { IS_MAIN_RUN } from '../tier';
import { CALLER_FAULTS, SERVER_FAULTS } from './cases';
import { DISTANCE } from './distance';
import { OUTAGES } from './outages';
import { type Case, Scenario } from './scenario';
import { type Place, type Store, STORES } from './stores';

/** Defines a test for each fault, against a real server of this store. Omits the cases that do not apply to the store. */
export function describeFaults(name: keyof typeof STORES, store: Store = STORES[name]): void {
  let place: Place;

  beforeAll(async () => {
    place = await store.start();
  });
  afterAll(() => place?.stop());

  const canHappen = ({ needsServer, needsLease }: Case): boolean =>
    !(needsServer && store.isFile) && !(needsLease && store.isTransaction);
  const callerFaults = CALLER_FAULTS.filter(
    ({ needsServer }) => needsServer || !(IS_MAIN_RUN && store.sharesLeaseRule),
  );

  (store.isSkipped ? describe.skip : describe)(name, () => {
    for (const fault of [...OUTAGES, ...callerFaults].filter(canHappen)) {
      const declare = fault.shiftsClock ? whereInstalled('libfaketime', test.concurrent) : test.concurrent;
      declare(fault.name, () => Scenario.play(store, place, fault));
    }
    for (const fault of [DISTANCE, ...SERVER_FAULTS].filter(canHappen))
      test(fault.name, () => Scenario.play(store, place, fault));
  });
}

/** Works like `describeFaults`, but all processes send every request in a batch. */
export function describeFaultsWithBatches(name: 'postgres-lease' | 'mysql-lease'): void {
  const log = new WorkLog();
  const connect: Store['connect'] = (at, terms) => {
    const [kind, options] = STORES[name].connect(at, terms);
    return [kind, options, log.file] as BackendChoice;
  };

  describeFaults(name, { ...STORES[name], connect });
  test('batches were sent', () => expect(log.missing(LEASE_BATCHES)).toEqual([]));
  afterAll(() => log.delete());
}
