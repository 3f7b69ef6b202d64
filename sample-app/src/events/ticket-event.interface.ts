export interface TicketEvent {
  readonly id: string;
  readonly name: string;
  /** The number of unsold seats. */
  readonly seats: number;
}
