import { setTimeout as sleep } from 'node:timers/promises';
import { buy } from '../fleet/buy-tickets';
import type { ChildProcesses } from '../fleet/child-processes';
import type { HttpClient } from '../fleet/http-client';
import { type Inventory, startInventory } from '../inventory/inventory-server';
import { noFailures, RESPONSE_TIMEOUT } from './buyer-failures';
import { SupervisedInstance } from './supervised-instance';
import { ActivityLog } from './activity-log';

const NAMES = ['1', '2', '3', '4'];

/** The inventory's latency per access, in ms. The value is typical for a service in the same network. */
const ACCESS_TIME = 8;

/**
 * The number of consecutive errors after which an instance receives no more buyers. Without this limit, every remaining buyer would
 * have to wait for an error during an outage.
 */
const MAX_ERRORS = 3;

/** Four instances of the same shop, and their inventory. */
export class ShopFleet {
  readonly activity = new ActivityLog();
  readonly instances: readonly SupervisedInstance[];
  /** The failed requests for the current event. */
  failures = noFailures();
  #inventory: Inventory | undefined;
  /** Maps each buyer of the current event to the instance that received the order. */
  readonly #sentTo = new Map<string, SupervisedInstance>();

  constructor(
    children: ChildProcesses,
    private readonly client: HttpClient,
  ) {
    this.instances = NAMES.map((name) => new SupervisedInstance(name, children));
  }

  /**
   * Starts the inventory and all instances. The instances always store their seats in this inventory.
   *
   * @param env - the environment variables of the instances
   */
  async start(env: NodeJS.ProcessEnv, signal: AbortSignal): Promise<void> {
    const onEntry = this.activity.write.bind(this.activity);
    const { url } = (this.#inventory = await startInventory({ events: {}, accessTime: ACCESS_TIME, onEntry }));
    const settings = { ...env, LOCK_STRATEGY: undefined, PORT: '0', INVENTORY_URL: url };
    await Promise.all(this.instances.map((instance) => instance.start(settings, signal)));
  }

  get running(): readonly SupervisedInstance[] {
    return this.instances.filter(({ state }) => state === 'running');
  }

  /** Opens the sale of a new event. */
  async offer(eventId: string, seats: number): Promise<void> {
    this.#sentTo.clear();
    this.failures = noFailures();
    this.activity.open(eventId, seats);
    const event = { id: eventId, name: eventId, seats };
    await this.client.send('PUT', `${this.#inventory!.url}/events/${eventId}`, event);
  }

  /** Distributes the buyers as a load balancer would: one at a time to each instance, for as long as the instance is healthy. */
  async serve(eventId: string, buyers: number): Promise<void> {
    let served = 0;
    const work = async (instance: SupervisedInstance): Promise<void> => {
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

  /** Returns the instance that received this buyer's order for the current event. */
  sellerOf(buyer: string): SupervisedInstance {
    return this.#sentTo.get(buyer)!;
  }

  async close(): Promise<void> {
    await this.#inventory?.close();
  }
}
