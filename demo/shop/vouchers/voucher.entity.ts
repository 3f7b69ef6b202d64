import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity('ticket_shop_voucher')
export class Voucher {
  @PrimaryColumn({ length: 64 })
  code!: string;

  @Column()
  redemptions!: number;
}
