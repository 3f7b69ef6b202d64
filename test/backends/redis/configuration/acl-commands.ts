/** The Redis commands that nestlock's first release required. Later releases must not need more, or existing ACL users would break. */
export const RIGHTS =
  '+evalsha +eval +info +publish +subscribe +pubsub +wait +time +exists +get +set +del +pexpire +pexpireat +pttl ' +
  '+hget +hset +hdel +zadd +zrem +zcard +zscore +zrange +zrangebyscore';
