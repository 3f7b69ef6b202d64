import { Matches } from 'class-validator';

export class VoucherParamsDto {
  /** Lower case only: MySQL would find one row for two spellings, which have different locks. */
  @Matches(/^[a-z\d-]{1,64}$/)
  readonly code!: string;
}
