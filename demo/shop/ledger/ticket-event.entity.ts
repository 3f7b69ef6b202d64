import { Column, Entity, PrimaryColumn } from 'typeorm';
import type { TicketEvent } from '../../../sample-app/src/events/ticket-event.interface';

@Entity('ticket_shop_event')
export class TicketEventEntity implements TicketEvent {
  @PrimaryColumn({ length: 64 })
  readonly id!: string;

  @Column({ length: 200 })
  readonly name!: string;

  @Column()
  readonly seats!: number;
}
