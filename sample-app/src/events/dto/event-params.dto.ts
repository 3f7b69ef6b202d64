import { Matches } from 'class-validator';

export class EventParamsDto {
  /** Upper case is rejected, because a case-insensitive database would update one row under two different locks. */
  @Matches(/^[a-z\d_-]{1,64}$/)
  readonly eventId!: string;
}
