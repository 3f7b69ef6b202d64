import { whereInstalled } from '../servers/left-out';
import { IS_MAIN_RUN } from '../tier';
import { CALLER_FAULTS, SERVER_FAULTS } from './cases';
import { DISTANCE } from './distance';
import { OUTAGES } from './outages';
import { type Case, Scenario } from './scenario';
import { type Place, type Store, STORES } from './stores';

/** Defines a test for each fault, against a real server of this store. Omits the cases that do not apply to the store. */
export function describeFaults(name: keyof typeof STORES): void {
  const store: Store = STORES[name];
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
