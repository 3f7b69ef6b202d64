/*
 * The commands for operators: inspecting a lock, and force-releasing its holders.
 *
 * A force-release names one holder, so that a delayed or resent request cannot remove a later holder. It also reserves
 * a fencing token, so that the removed holder cannot restore the lock with `reclaim`.
 *
 * ARGV: `inspect -`, `free id`
 */

/** Defines `isLock` and `free`. */
export const FREE = `
  -- Whether there is an exclusive holder, of any lock library. Without a prefix, the key may contain other data: a lock
  -- is an id that expires.
  local function isLock()
    local holder = redis.pcall('GET', lock)
    if type(holder) ~= 'string' or redis.call('PTTL', lock) < 0 then return false end
    return holder:match('^%x+%-%x+%-%x+%-%x+%-%x+') ~= nil or (#holder <= 256 and not holder:find('[%s<>{}"]'))
  end

  -- Force-releases a holder, and prevents it from reclaiming the lock. Returns 1 if it held the lock.
  local function free(id)
    local expiry = tonumber(redis.call('ZSCORE', shared, id) or 0)
    local left = expiry - now
    if redis.call('GET', lock) == id then
      left = redis.call('PTTL', lock)
      redis.call('DEL', lock)
    elseif expiry > now then
      removeSharedHolder(id)
    else
      return 0
    end
    local token = reserveTokens(1)
    -- The tokens of shared holders need not be the greatest, and a long lease outlasts :fence.
    if expiry > now or left > redis.call('PTTL', fence) then
      redis.call('HSET', claims, 'freed', int(token))
      extend(claims, left)
    end
    grantStep(nil)
    return 1
  end`;

/** Defines `inspect`, which uses `isLock`. */
export const INSPECT = `
  -- Returns { exclusive holder, ms until its lease expires, last token, waiters, shared holders with expiries, time in
  -- ms }.
  local function inspect()
    local holders = redis.pcall('ZRANGEBYSCORE', shared, math.max(limits, now + 1), '+inf', 'WITHSCORES')
    local waiters = redis.call('EXISTS', claims) == 1 and tonumber(redis.pcall('ZCARD', queue)) or 0
    local holder = isLock() and redis.call('GET', lock)
    return { holder, redis.call('PTTL', lock), redis.call('GET', fence), waiters, holders.err and {} or holders, now }
  end`;
