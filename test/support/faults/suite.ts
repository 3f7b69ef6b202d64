import { CALLER_FAULTS, SERVER_FAULTS } from './cases';
import { type Case, Scenario } from './scenario';
import { type Place, type Store, STORES } from './stores';

/** Defines a test for each fault, against a real server of this store. For a file-based store, omits the cases that need a server. */
export function describeFaults(name: keyof typeof STORES): void {
  const store: Store = STORES[name];
  let place: Place;

  beforeAll(async () => {
    place = await store.start();
  });
  afterAll(() => place?.stop());

  const canHappen = ({ needsServer = false }: Case): boolean => !needsServer || store.isFile !== true;

  (store.isSkipped ? describe.skip : describe)(name, () => {
    for (const fault of CALLER_FAULTS.filter(canHappen))
      test.concurrent(fault.name, () => Scenario.play(store, place, fault));
    for (const fault of SERVER_FAULTS.filter(canHappen)) test(fault.name, () => Scenario.play(store, place, fault));
  });
}
