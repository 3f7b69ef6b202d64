/** The ACL rules that the first release's documentation gives a Redis user. The user's password is "secret". */
export const RIGHTS: readonly string[] = [
  ...['reset', 'on', '>secret', '~{nestlock:*', '&nestlock:wake:*'],
  ...['+evalsha', '+eval', '+info', '+publish', '+subscribe', '+pubsub', '+wait', '+time', '+exists', '+get', '+set'],
  ...['+del', '+pexpire', '+pexpireat', '+pttl', '+hget', '+hset', '+hdel'],
  ...['+zadd', '+zrem', '+zcard', '+zscore', '+zrange', '+zrangebyscore'],
];
