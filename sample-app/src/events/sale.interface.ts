export interface Sale {
  readonly id: string;
  readonly eventId: string;
  readonly buyer: string;
  readonly seats: number;
  /** The highest seat number of the sale. Seats are assigned in descending order. */
  readonly firstSeat: number;
}
