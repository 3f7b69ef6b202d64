import { Injectable, NotFoundException } from '@nestjs/common';
import type { Sale } from '../events/sale.interface';
import type { TicketEvent } from '../events/ticket-event.interface';
import { readJson, writeJson } from './json-files';
import { SAMPLE_EVENTS } from './sample-events';

interface EventFile {
  readonly event: TicketEvent;
  readonly sales: readonly Sale[];
}

/** Stores each event with its sales in one file, so that the event's lock protects the whole file. */
@Injectable()
export class StockRepository {
  async events(): Promise<TicketEvent[]> {
    return (await readAllEvents()).map(({ event }) => event);
  }

  /** Returns the event. Rejects if the event does not exist, and the client then receives 404. */
  async event(id: string): Promise<TicketEvent> {
    return (await readEvent(id)).event;
  }

  async sales(): Promise<Sale[]> {
    return (await readAllEvents()).flatMap(({ sales }) => sales);
  }

  /** Saves the sale and the updated event. */
  async record(event: TicketEvent, sale: Sale): Promise<void> {
    const { sales } = await readEvent(event.id);
    await writeJson(`event-${event.id}.json`, { event, sales: [...sales, sale] });
  }
}

async function readEvent(id: string): Promise<EventFile> {
  if (!Object.hasOwn(SAMPLE_EVENTS, id)) throw new NotFoundException(`There is no event "${id}"`);
  return (await readJson<EventFile>(`event-${id}.json`)) ?? { event: { id, ...SAMPLE_EVENTS[id]! }, sales: [] };
}

function readAllEvents(): Promise<EventFile[]> {
  return Promise.all(Object.keys(SAMPLE_EVENTS).map(readEvent));
}
