export interface Cart {
  readonly items: readonly { readonly eventId: string; readonly seats: number }[];
}
