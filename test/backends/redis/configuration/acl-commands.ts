/** The Redis commands of the ACL rule that users have copied from the manual. nestlock must not need more. */
export const RIGHTS =
  '+evalsha +eval +info +publish +subscribe +pubsub +wait +time +exists +get +set +del +pexpire +pexpireat +pttl ' +
  '+hget +hset +hdel +zadd +zrem +zcard +zscore +zrange +zrangebyscore';
