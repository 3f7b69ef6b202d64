import { Column, Entity, Index, PrimaryGeneratedColumn } from 'typeorm';

/** A cron job that users can edit. */
@Entity()
export class Schedule {
  @PrimaryGeneratedColumn()
  id!: number;

  /** A cron expression with five fields. */
  @Column()
  cron!: string;

  @Column()
  timeZone!: string;

  /** The schedule is due once this time has passed. */
  @Column('timestamptz')
  @Index()
  nextRunAt!: Date;
}
