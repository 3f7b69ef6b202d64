import type { ShopFleet } from './shop-fleet';

export const SEATS = 100;
export const BUYERS = 300;

/** Sends the same buyers to all shops concurrently. Resolves when every shop has finished the sale. */
export async function sendBuyers(fleets: readonly ShopFleet[], eventId: string): Promise<void> {
  await Promise.all(fleets.map((fleet) => fleet.offer(eventId, SEATS)));
  await Promise.all(fleets.map((fleet) => fleet.serve(eventId, BUYERS)));
}
