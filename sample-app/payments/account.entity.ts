import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity()
export class Account {
  @PrimaryColumn()
  id!: string;

  /** In cents. `increment` and `decrement` ignore a column's `transformer`, so pass them amounts in the stored unit. */
  @Column()
  balance!: number;
}
