/** What the first release asked for. Its users have no other rights, and are not asked for more by an upgrade. */
export const RIGHTS =
  '+evalsha +eval +info +publish +subscribe +pubsub +wait +time +exists +get +set +del +pexpire +pexpireat +pttl ' +
  '+hget +hset +hdel +zadd +zrem +zcard +zscore +zrange +zrangebyscore';
