import { Matches } from 'class-validator';

export class VoucherParamsDto {
  /** Only lower case is allowed: MySQL would match two spellings to one row, but their lock keys would differ. */
  @Matches(/^[a-z\d-]{1,64}$/)
  readonly code!: string;
}
