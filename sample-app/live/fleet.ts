import { setTimeout as sleep } from 'node:timers/promises';
import { buy } from '../fleet/buy';
import type { Children } from '../fleet/children';
import type { HttpClient } from '../fleet/http-client';
import { type Inventory, startInventory } from '../inventory/inventory-server';
import { noFailures, RESPONSE_TIMEOUT } from './failures';
import { Instance } from './instance';
import { Ledger } from './ledger';

const NAMES = ['1', '2', '3', '4'];

/** How long the inventory takes for each access, in ms: a usual time for a service in the same network. */
const ACCESS_TIME = 8;

/** An instance receives no more buyers after this many errors in a row. Otherwise, an outage would delay every buyer in turn. */
const MAX_ERRORS = 3;

/** Four processes that run the same shop, and its inventory. */
export class Fleet {
  readonly ledger = new Ledger();
  readonly instances: readonly Instance[];
  /** The failed requests for the current event. */
  failures = noFailures();
  #inventory: Inventory | undefined;
  /** To which instance each buyer of the current event was sent. */
  readonly #sentTo = new Map<string, Instance>();

  constructor(
    children: Children,
    private readonly client: HttpClient,
  ) {
    this.instances = NAMES.map((name) => new Instance(name, children));
  }

  /** @param env - the settings of the instances; the seats are always in the inventory */
  async start(env: NodeJS.ProcessEnv, signal: AbortSignal): Promise<void> {
    const onEntry = this.ledger.write.bind(this.ledger);
    const { url } = (this.#inventory = await startInventory({ events: {}, accessTime: ACCESS_TIME, onEntry }));
    const settings = { ...env, LOCK_STRATEGY: undefined, PORT: '0', INVENTORY_URL: url };
    await Promise.all(this.instances.map((instance) => instance.start(settings, signal)));
  }

  get running(): readonly Instance[] {
    return this.instances.filter(({ state }) => state === 'running');
  }

  /** Opens the sale of a new event. */
  async offer(eventId: string, seats: number): Promise<void> {
    this.#sentTo.clear();
    this.failures = noFailures();
    this.ledger.open(eventId, seats);
    const event = { id: eventId, name: eventId, seats };
    await this.client.send('PUT', `${this.#inventory!.url}/events/${eventId}`, event);
  }

  /** Distributes the buyers as a load balancer would: one at a time to each instance, for as long as the instance is healthy. */
  async serve(eventId: string, buyers: number): Promise<void> {
    let served = 0;
    const work = async (instance: Instance): Promise<void> => {
      let errors = 0;
      while (served < buyers && errors < MAX_ERRORS) {
        const buyer = `buyer-${++served}`;
        this.#sentTo.set(buyer, instance);
        const answer = buy(this.client, instance.url, { eventId, buyer, seats: 1 });
        const late = sleep(RESPONSE_TIMEOUT, { outcome: 'unanswered' } as const, { ref: false });
        const { outcome } = await Promise.race([answer, late]);
        if (outcome !== 'sold' && outcome !== 'soldOut') this.failures[outcome]++;
        if (outcome === 'unanswered') return; // the process is dead or stalled
        errors = outcome === 'sold' || outcome === 'soldOut' ? 0 : errors + 1;
      }
    };
    await Promise.all(this.running.map(work));
    this.failures.unsent = buyers - served;
  }

  /** The instance to which this buyer of the current event was sent. */
  sellerOf(buyer: string): Instance {
    return this.#sentTo.get(buyer)!;
  }

  async close(): Promise<void> {
    await this.#inventory?.close();
  }
}
