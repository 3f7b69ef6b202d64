import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity('ticket_shop_account')
export class Account {
  @PrimaryColumn({ length: 64 })
  id!: string;

  @Column()
  balance!: number;
}
