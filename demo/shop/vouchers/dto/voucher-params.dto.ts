import { Matches } from 'class-validator';

export class VoucherParamsDto {
  /**
   * The voucher code. Upper case is rejected, because MySQL compares case-insensitively: "ABC" and "abc" would update the same row
   * under different locks.
   */
  @Matches(/^[a-z\d-]{1,64}$/)
  readonly code!: string;
}
