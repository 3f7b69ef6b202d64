/** The ACL commands that the first release required. An upgrade must not require more, since existing Redis users have no others. */
export const RIGHTS =
  '+evalsha +eval +info +publish +subscribe +pubsub +wait +time +exists +get +set +del +pexpire +pexpireat +pttl ' +
  '+hget +hset +hdel +zadd +zrem +zcard +zscore +zrange +zrangebyscore';
