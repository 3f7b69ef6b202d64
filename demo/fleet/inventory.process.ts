// Runs the inventory in its own process, with the seats of one event: `inventory.process.js <event> <seats>`.
import { startInventory } from '../inventory/inventory-server';

async function main([eventId = '', seats]: readonly string[]): Promise<void> {
  const { url } = await startInventory({ events: { [eventId]: { name: 'The event', seats: Number(seats) } } });
  // Exit when the parent exits or crashes.
  process.once('disconnect', () => process.exit());
  process.send?.({ url });
}

main(process.argv.slice(2)).catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
