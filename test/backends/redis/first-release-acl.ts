/** What the documentation of the first release grants to a user of Redis. He has the password "secret". */
export const RIGHTS: readonly string[] = [
  ...['reset', 'on', '>secret', '~{nestlock:*', '&nestlock:wake:*'],
  ...['+evalsha', '+eval', '+info', '+publish', '+subscribe', '+pubsub', '+wait', '+time', '+exists', '+get', '+set'],
  ...['+del', '+pexpire', '+pexpireat', '+pttl', '+hget', '+hset', '+hdel'],
  ...['+zadd', '+zrem', '+zcard', '+zscore', '+zrange', '+zrangebyscore'],
];
