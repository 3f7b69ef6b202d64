import type { Mutant } from '../mutant';

const DELAY = 'backends/redis/failover/restart-delay.ts';
const HELD_LOCKS = 'backends/redis/failover/held-locks.ts';
const RECOVERY = 'backends/redis/lua/recovery.ts';
const EVICTION = 'backends/redis/eviction/eviction-check.ts';
const FINDINGS = 'backends/redis/eviction/findings.ts';

type Row = readonly [name: string, breaks: string, file: string, from: string, to: string];

function suspecting(test: string, rows: readonly Row[]): Mutant[] {
  const suspects = [`backends/redis/${test}.test.ts`];
  return rows.map(([name, breaks, file, from, to]) => ({ name, breaks, file, from, to, suspects }));
}

/** The guards for a Redis that restarts or fills up, with the default options. */
// prettier-ignore
export const redisRestarts: readonly Mutant[] = [
  ...suspecting('restarts', [
    ['restart-restores-nothing', 'A held lock survives a restart.', DELAY, 'this.settings.restoreLocks()', 'Promise.resolve()'],
    ['restart-delays-nothing', 'New locks wait after a restart.', DELAY, 'RESTORE_TIME = 2_000', 'RESTORE_TIME = 0'],
    ['restart-ignores-promotion', 'A promoted server counts as another server.', DELAY, '`${start} ${promotion}`', 'start'],
    ['restart-delays-same-server', 'A reconnection to the same server delays nothing.', DELAY, '!isFirstAttempt && !isSameServer', '!isFirstAttempt'],
    ['restart-delays-new-process', 'A first connection delays nothing.', DELAY, '!isFirstAttempt && !isSameServer', '!isSameServer'],
    ['restart-sends-plain-info', 'Locks work behind a proxy that disconnects on INFO.', 'backends/redis/server-info.ts', `client.eval("return redis.call('INFO')", 1, key)`, 'client.info()'],
    ['restart-resends-commands', 'A release whose reply is lost in a restart does not fail its call.', 'backends/redis/connection/connect.ts', 'maxRetriesPerRequest: 0, ', ''],
    ['restart-release-grants', 'A release during the delay grants nothing.', 'backends/redis/dropped-releases.ts', 'this.gate.isDelaying || ', ''],
    ['restart-restores-late-reader', 'A reader is not restored after a writer has run.', RECOVERY, 'elseif permits and isStrict and', 'elseif false and'],
    ['restart-loses-older-reader', 'Readers are restored in any order.', RECOVERY, "redis.call('HSET', claims, 'restored', int(last))", ''],
    ['restart-revives-ticket', 'A ticket that was resumed and released does not come back.', 'core/holding/hold.ts', 'leave(this.#lease);\n    this.#lease.grant.onAbandoned?.();', 'leave(this.#lease);'],
    ['restart-forgets-failed-detach', 'A lock is restored after a failed detach().', HELD_LOCKS, 'grant.hasTicket = true;', 'grant.hasTicket = true;\n    this.abandon(grant);'],
    ['restart-keeps-tick-of-snapshot', 'The lock of a finished tick is removed from a snapshot.', HELD_LOCKS, 'if (isTakeover)', 'if (false)'],
    ['restart-resends-for-url', 'The URL cannot make ioredis resend requests.', 'backends/redis/connection/connect.ts', 'name in retries', 'name === undefined'],
    ['restart-revives-tick', 'The lock of a finished tick does not come back.', 'backends/redis/store.ts', 'claim.from !== undefined', 'false'],
    ['restart-revives-lost-lock-store', 'A lost lock of lockStore() does not come back.', 'backends/redis/store.ts', '!grant && claim.isRepeated', 'false'],
    ['restart-revives-hung-worker', 'A lock does not come back after maxHold.', 'core/holding/hold.ts', 'isLeftToExpire) this.#lease.grant.onAbandoned?.()', 'isLeftToExpire) void 0'],
    ['restart-displaces-old-holder', 'An expired fence key lets no old holder displace another.', RECOVERY, 'known == 0 and hasRival', 'false'],
    ['restart-waits-for-replicas', 'Restoring needs no replica.', 'backends/redis/operations.ts', "'restores', replicated: false", "'restores', replicated: true"],
    ['restart-blocks-reads', 'A server that accepts no writes answers reads.', DELAY, " || effect === 'reads'", ''],
    ['restart-repeats-delay', 'A lost connection does not begin the delay again.', DELAY, 'server === this.#server', 'server === this.#server && systemClock.now() > this.#delayedUntil'],
    ['restart-revives-lock-store', 'A released lock of lockStore() does not come back.', HELD_LOCKS, 'attempt.continuesLock ?', 'claim.from ?'],
    ['restart-revives-lost-lock', 'A lock whose loss is known does not come back.', 'backends/redis/store.ts', 'this.heldLocks?.forget(grant);', ''],
    ['restart-revives-freed-min-hold', 'A force-released minHold does not come back.', 'backends/redis/lua/operator.ts', " or left > redis.call('PTTL', fence)", ''],
    ['restart-keeps-released-lock', 'A released lock does not come back from a snapshot.', 'backends/redis/background-releases.ts', 'isRecent || mayStillExist', 'isRecent'],
    ['repeated-release-ends-newer-lock', 'A repeated release leaves a newer lock of the same owner alone.', 'backends/redis/background-releases.ts', 'Number(value) < 0', 'false'],
    ['restart-delays-shutdown', 'Closing during the delay shortens a lock to its minHold.', DELAY, 'continuesLock || effect', 'effect'],
    ['restart-strands-waiter', 'Closing during the delay passes a released lock on.', 'backends/redis/lua/locking.ts', "notify(waiter, claim, 'retry', 0, now)", ''],
    ['restart-waits-for-dead-shard', 'A dead shard does not stop the others.', DELAY, 'cause !== undefined && !isTemporary(cause)', 'false'],
  ]),
  ...suspecting('unit/restart-delay', [
    ['restart-restoring-times-out', 'Restoring does not count towards commandTimeout.', DELAY, "this.#stage === 'restoring' || ", ''],
    ['restart-delay-begins-early', 'The delay begins when the server accepts writes.', DELAY, 'isTemporary(answer) ? answer : undefined', 'undefined'],
    ['restart-ignores-loading', 'A process that finds the server loading delays its locks.', DELAY, ' && this.error === undefined', ''],
  ]),
  ...suspecting('unit/operation', [
    ['restart-delay-times-out', 'The delay does not count towards commandTimeout.', 'backends/redis/operation.ts', 'if (!this.isDelayed) return false;', 'if (this.args) return false;'],
    ['restart-delays-forever', 'A crash loop does not delay a call forever.', 'backends/redis/operation.ts', 'MAX_DELAY = 10_000', 'MAX_DELAY = Infinity'],
  ]),
  ...suspecting('grace', [
    ['grace-forgets-ticket', 'With "grace", a detached lock is restored.', HELD_LOCKS, 'if (!this.hasGrace) this.forget', 'this.forget'],
  ]),
  ...suspecting('eviction', [
    ['eviction-grants-lock', 'A server that may evict locks grants none.', 'backends/redis/attempt.ts', 'this.continuesLock ? undefined : eviction.doubtOfGrant', 'undefined'],
    ['eviction-refuses-ticket', 'A held lock can be detached and resumed on a full server.', 'backends/redis/attempt.ts', 'this.continuesLock ? undefined : eviction.doubtOfGrant', 'eviction.doubtOfGrant'],
    ['eviction-trusts-notification', 'A notified grant needs a current finding.', 'backends/redis/attempt.ts', ' && eviction.isCurrent', ''],
    ['eviction-repeats-once', '"once" fails if its record may have been evicted.', 'core/once/once-call.ts', 'recall(holding, true)', 'recall(holding, false)'],
    ['eviction-repeats-command', '--once fails if its record may have been evicted.', 'cli/first-attempt.ts', '{ ...record, now: first }', '{ began: record.began, now: first }'],
    ['eviction-stops-jobs', 'A job runs on a full LRU cache.', 'core/jobs/tick-record.ts', 'recall(holding, false)', 'recall(holding, true)'],
    ['eviction-refuses-cache', 'Locks work on a full LRU cache.', FINDINGS, 'spareKeys < 0', 'true'],
    ['eviction-refuses-with-room', 'Locks work again when the server has room.', FINDINGS, ' && used >= FULL * limit', ''],
    ['eviction-asks-one-node', 'Each primary of a Cluster is checked.', EVICTION, "client.nodes('master')", "client.nodes('master').slice(0, 1)"],
  ]),
  ...suspecting('managed-eviction', [
    ['managed-sends-no-plain-info', 'A server that refuses INFO in scripts is checked.', EVICTION, 'if (!canSendPlainly)', 'if (true)'],
    ['managed-trusts-first-grant', 'The first grant waits for the plain INFO.', 'backends/redis/attempt.ts', 'context.eviction.isLate', 'false'],
    ['managed-has-no-baseline', 'Evictions count from the startup.', 'backends/redis/check-server.ts', 'onInfo?.(nodes[i]!, info)', 'void i'],
    ['managed-counts-old-evictions', 'Evictions from before the startup refuse nothing.', FINDINGS, '#evictedKeys = Infinity', '#evictedKeys = 0'],
    ['managed-info-comes-late', 'With node-redis, the finding precedes the grant.', 'backends/redis/connection/node-redis/connection.ts', "this.call(['info']) as Promise<string>", "this.call(['info']).then(String)"],
    ['managed-gives-up', 'A lost connection does not end the check.', EVICTION, "this.#hasBootInfo ? 'untried' : 'fails'", "'fails'"],
    ['managed-repeats-harmful-info', 'A proxy that disconnects on INFO gets no further one.', EVICTION, "this.#hasBootInfo ? 'untried' : 'fails'", "'untried'"],
  ]),
  ...suspecting('unit/eviction', [
    ['eviction-remembers-dead-node', 'A full node that dies no longer stops the locks.', EVICTION, 'nodes.length > 1', 'false'],
    ['managed-full-forever', 'A server that hides its limit has room again after a minute.', FINDINGS, 'isRecent && ', 'this.#grewAt > 0 && '],
    ['managed-forgets-fill-level', 'Deleting the data ends the refusals.', FINDINGS, '[...this.#usedAtGrowth.slice(-1), used]', '[used]'],
    ['managed-keeps-old-level', 'An earlier, higher limit does not hide evictions.', FINDINGS, '.slice(-1), used]', ', used]'],
    ['managed-ignores-growth', 'A check that sees evictions always refuses.', FINDINGS, 'hasGrown || ', ''],
  ]),
  ...suspecting('unit/background-releases', [
    ['cluster-repeats-old-releases', 'A dead Cluster node causes no flood of releases.', 'backends/redis/background-releases.ts', '!this.batcher.topology.hasSeveralSlots', 'true'],
  ]),
  ...suspecting('unit/batcher', [
    ['batch-skips-replicas', 'A lock request waits for the replicas, whatever precedes it in its batch.', 'backends/redis/batcher.ts', 'batch.some(', 'batch.every('],
  ]),
  ...suspecting('refusals', [
    ['lost-release-writes', 'The release of a lost lock needs no write.', 'backends/redis/lua/fast-path.ts', 'if not hasOtherData and', 'if false and'],
  ]),
  ...suspecting('permits', [
    ['free-permit-overtakes', 'A free permit is not taken past a waiting writer.', 'backends/redis/lua/locking.ts', 'if not last[1] then', 'if true then'],
  ]),
  ...suspecting('records', [
    ['record-has-cache-key', 'A record survives the clearing of a cache.', 'backends/redis/keys.ts', '`${lock}::done`', '`${lock}:done2`'],
    ['stored-record-hides-new-one', 'A new record replaces a stored one.', 'backends/redis/lua/dispatch.ts', "redis.call('DEL', KEYS[key])\n      return 1", 'return 1'],
    ['forget-leaves-second-key', 'forget() deletes both keys of a record.', 'backends/redis/lua/dispatch.ts', "'DEL', KEYS[key], KEYS[key + 1]", "'DEL', KEYS[key]"],
    ['fence-lasts-a-day', 'A released lock leaves nothing that outlasts an hour.', 'backends/redis/keys.ts', 'FENCE_SECONDS = 3_600', 'FENCE_SECONDS = 86_400'],
  ]),
  ...suspecting('server-clock', [
    ['fence-expires-before-token', 'A fence key stays until the clock has passed its token.', 'backends/redis/lua/holders.ts', ' + ahead)', ')'],
    ['fence-of-free-lock-expires-before-token', 'The same applies in the fast path.', 'backends/redis/lua/fast-path.ts', ' + math.floor((last - us) / 1e6)', ''],
  ]),
  ...suspecting('configuration/refused-database', [
    ['refused-database-stays-connected', 'Nothing is locked in database 0 after a refused SELECT.', 'backends/redis/connection/connect.ts', 'if (isFailedSelect(error)) disconnect(true);', ''],
    ['refused-database-gets-first-request', 'The first lock request waits for the reply to SELECT.', DELAY, "Stage = 'unknown';", "Stage = 'open';"],
    ['refused-database-boots', 'A refused database fails the startup.', 'backends/redis/check-server.ts', 'if (errors.refusedDatabase) throw errors.refusedDatabase as Error;', ''],
  ]),
  ...suspecting('configuration/grace', [
    ['grace-accepted-on-cluster', '"grace" is refused on a Cluster.', 'backends/redis/connection/options.ts', 'grace !== undefined && namesCluster(given)', 'false'],
  ]),
];
