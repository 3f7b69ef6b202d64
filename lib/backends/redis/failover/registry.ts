/*
 * The registry that implements the `grace` option. It lists the processes (members) that use a server, and the members
 * that have not rejoined since a failover or restart. It is stored in the locks' database. See
 * docs/internals/redis.md#failovers.
 */

/**
 * The registry's keys. Times are in ms, on the server's clock.
 * - `server`: the id of the server that the members have joined
 * - `members`: member -> until when it may hold locks without another heartbeat
 * - `missing`: member that has not rejoined -> until when a new server waits for it
 * - `wait`: how long a new server must wait for missing members
 */
export const KEYS = ['server', 'members', 'missing', 'wait'].map((name) => `{nestlock:}:${name}`);

/**
 * Joins the registry, or sends a heartbeat. Returns a `JoinReply`: the server id, the remaining wait for missing
 * members in ms, the server's time, whether the member is new, whether the server rejects writes without replicas, its
 * replication offset before this script, and the offset of each replica.
 *
 * A server id identifies one history of writes: `run_id` changes with each start, and `master_replid2` with each
 * promotion. `master_replid2` is zero before the first promotion, and again after an hour without replicas.
 *
 * ARGV, with times in ms:
 * 1. the member's id
 * 2. the id of the server on which the member restored its locks, or '' for this server
 * 3. how long to wait for missing members
 * 4. the extra wait if `min-replicas-to-write` is set
 * 5. how long a membership lasts
 * 6. the membership expiry that a heartbeat wrote long enough ago to survive a typical failover, or 0. If the
 *    new server has an earlier expiry, its member list is outdated, so it also waits for unknown members (the
 *    entry `others`)
 */
export const JOIN = `
redis.call('PEXPIRE', KEYS[1], 86400000) -- first: if memory is full, Redis refuses ZADD unless the script has already written
local info = redis.call('INFO', 'server') .. redis.call('INFO', 'replication')
local run, past = info:match('run_id:(%w+)'), info:match('master_replid2:(%w+)')
if not run or not past then return {} end
local time, member, known = redis.call('TIME'), ARGV[1], redis.call('GET', KEYS[1]) or ''
local now, server = time[1] * 1000 + math.floor(time[2] / 1000), run .. past
local needsReplicas = info:find('min_slaves_good_slaves', 1, true) and 1 or 0
local wait, longest = ARGV[3] + needsReplicas * ARGV[4], tonumber(redis.call('GET', KEYS[4])) or 0
if known:sub(1, #run) == run and not past:find('[^0]') then server = known end
if known ~= server then
  local lost, ms = redis.call('ZRANGE', KEYS[2], 0, -1), math.max(wait, longest)
  local counted = redis.call('ZSCORE', KEYS[2], member) or redis.call('ZSCORE', KEYS[3], member) or 0
  if ARGV[2] ~= server and tonumber(counted) < tonumber(ARGV[6]) then
    lost[#lost + 1] = 'others' -- more is lost than the latest writes: there may be members that are not known
  end
  for _, each in ipairs(lost) do redis.call('ZADD', KEYS[3], now + ms, each) end
  if #lost > 0 then redis.call('PEXPIRE', KEYS[3], ms) end
  redis.call('DEL', KEYS[2])
  redis.call('SET', KEYS[1], server, 'PX', 86400000)
end
local isNew = 0
if ARGV[2] == '' or ARGV[2] == server then
  for _, silent in ipairs(redis.call('ZRANGEBYSCORE', KEYS[2], '-inf', now)) do redis.call('ZREM', KEYS[2], silent) end
  isNew = redis.call('ZADD', KEYS[2], now + ARGV[5], member)
  redis.call('ZREM', KEYS[3], member)
  redis.call('PEXPIRE', KEYS[2], 86400000)
  if wait >= longest then redis.call('SET', KEYS[4], wait, 'PX', wait + ARGV[5]) end -- the longest of all members counts
end
local last = redis.call('ZRANGE', KEYS[3], -1, -1, 'WITHSCORES')[2] or now
local replicas = {}
for applied in info:gmatch('state=online,offset=(%d+)') do replicas[#replicas + 1] = applied end
return { server, last - now, now, isNew, needsReplicas, info:match('master_repl_offset:(%d+)'), replicas }`;

export type JoinReply =
  | [
      server: string,
      wait: number,
      time: number,
      isNew: number,
      needsReplicas: number,
      written: string,
      applied: string[],
    ]
  | [];

/** Removes a member that closes or exits. ARGV: the member; how much longer its membership lasts, in ms. */
export const LEAVE = `
if ARGV[2] == '0' then return redis.call('ZREM', KEYS[1], ARGV[1]) end
return redis.call('ZADD', KEYS[1], 'XX', redis.call('TIME')[1] * 1000 + ARGV[2], ARGV[1])`;
