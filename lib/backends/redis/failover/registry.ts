/*
 * The registry of `grace`: which processes a server knows, and whom it has yet to hear from after a failover or a restart. In the
 * database of the locks. The rules: docs/decisions/0019-failovers-of-redis.md.
 */

/**
 * The server that the members know; until when each member may hold locks if it is not heard again; until when a new server waits
 * for those that it has not heard yet; and how long it has to wait for them. Times are the server's, in ms.
 */
export const KEYS = ['server', 'members', 'missing', 'wait'].map((name) => `{nestlock:}:${name}`);

/**
 * Returns the server, for how many ms it waits for missing members, its time, whether the member was not counted before, whether the server
 * refuses writes without replicas, how many bytes it had written for them before this, and how many of them each replica has applied.
 *
 * A server is one history of writes: `run_id` changes with each start, and `master_replid2` with each promotion. The latter is zero before
 * the first promotion, and again after an hour without replicas.
 *
 * ARGV: the member; the server on which it has recorded its locks, or nothing for this one; how long to wait for the missing, in ms; how
 * much longer if the primary needs replicas; how long a member counts; until when the server must have counted this one, or 0.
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

/** For a process that ends. ARGV: the member; for how many more ms it counts. */
export const LEAVE = `
if ARGV[2] == '0' then return redis.call('ZREM', KEYS[1], ARGV[1]) end
return redis.call('ZADD', KEYS[1], 'XX', redis.call('TIME')[1] * 1000 + ARGV[2], ARGV[1])`;
