import { Column, Entity, PrimaryColumn } from 'typeorm';
import type { Sale } from '../../../sample-app/src/events/sale.interface';

@Entity('ticket_shop_sale')
export class SaleEntity implements Sale {
  @PrimaryColumn({ length: 36 })
  readonly id!: string;

  @Column({ name: 'event_id', length: 64 })
  readonly eventId!: string;

  @Column({ length: 64 })
  readonly buyer!: string;

  @Column()
  readonly seats!: number;

  /** The column's default lets TypeORM add the column to an existing table. */
  @Column({ name: 'first_seat', default: 0 })
  readonly firstSeat!: number;
}
