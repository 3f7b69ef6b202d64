import { Column, CreateDateColumn, Entity, PrimaryColumn } from 'typeorm';

/** Records the steps of a payout. The primary key admits one row for each payment. */
@Entity()
export class Payout {
  @PrimaryColumn() // in MySQL, pass { collation: 'utf8mb4_bin' }, or 'ab' and 'AB' are one payout
  paymentId!: string;

  @Column()
  accountId!: string;

  /** An integer, such as cents. */
  @Column()
  amount!: number;

  @Column({ type: 'varchar' })
  status!: 'pending' | 'paid' | 'declined';

  @CreateDateColumn()
  createdAt!: Date;
}
