import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class Account {
  @PrimaryColumn() // in MySQL, pass { collation: 'utf8mb4_bin' }, or 'ab' and 'AB' are one account with two locks
  id!: string;

  /** In cents. `increment` and `decrement` ignore a column's `transformer`, so pass them amounts in the stored unit. */
  @Column()
  balance!: number;
}
