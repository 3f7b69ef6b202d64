/**
 * The name of an SQL contender is a file name and a strategy, such as `nestlock lease` or `bare lease`. Each file exports
 * `create(pool, { ttl, strategy })`, which returns `{ run(key, section) }`.
 */
export const strategies = ['transaction', 'lease', 'optimistic'];

/** Returns the contenders for the hot-key cases. Omits `optimistic`, because it does not provide mutual exclusion. */
export const allContenders = () => [
  { library: 'nestlock transaction', variant: 'transaction' },
  { library: 'nestlock lease', variant: 'lease' },
  { library: 'pooled lock-row' },
];
