/*
 * The queue of waiters, and the grant step, which passes a free lock to them in FIFO order.
 *
 * 1. The grant step removes expired holders and dead waiters. If the lock is then free, the first waiter gets it, and
 *    is notified.
 * 2. Notifications may be lost, so waiters also retry `acquire`. A waiter that may be dead gets the lock for only two
 *    seconds (a trial grant), and must retry to keep it: see `grantTo`.
 * 3. The grant step reads every waiter that has not confirmed its turn, so `passOver` limits their number.
 *
 * A waiter that cannot be notified, or does not confirm its trial grant, is skipped. It keeps its place until it has
 * been silent for its ttl (at least one second). A shared waiter keeps its place only among the first eight waiters.
 *
 * A notification is the string `id kind token time expiry`: see `Notification` in ../attempt.ts.
 */

/** Defines the functions that read and write `:queue` and `:claims`. */
export const WAITERS = `
  -- Returns whether the waiter was in the queue.
  local function removeWaiter(id)
    return redis.call('ZREM', queue, id) == 1 and redis.call('HDEL', claims, id)
  end

  local function lastWaiter() return redis.call('ZRANGE', queue, -1, -1)[1] or '' end

  -- askedAt: when the waiter last sent its claim; onTrial: whether it has had a trial grant since then.
  local function readClaim(id)
    local text = redis.call('HGET', claims, id)
    if not text then return nil end
    local mode, permits, ttl, fences, askedAt, onTrial, countable, channel = text:match(
      '^(%a) (%d+) (%d+) (%d+) (%d+) (%d) (%d) (%S+)$')
    return {
      mode = mode, permits = tonumber(permits), ttl = tonumber(ttl), fences = tonumber(fences),
      askedAt = tonumber(askedAt), onTrial = onTrial == '1', countable = countable == '1', channel = channel
    }
  end

  local function writeClaim(id, claim)
    redis.call('HSET', claims, id, table.concat({
      claim.mode, int(claim.permits), int(claim.ttl), int(claim.fences), int(claim.askedAt),
      claim.onTrial and '1' or '0', claim.countable and '1' or '0', claim.channel
    }, ' '))
  end`;

/** Defines `grantStep`, and the functions that it uses to notify waiters and grant them the lock. */
export const GRANT_STEP = `
  -- How many clients of this server subscribe to the waiter's channel; nil if that is not known, as on a Cluster, where
  -- the client may be connected to another node. PUBLISH also returns this number, but too late: a subscriber of a
  -- replica is not counted, but has received the message.
  local function countSubscribers(claim)
    if not claim.countable or claim.channel == '-' then return nil end
    local count = redis.pcall('PUBSUB', 'NUMSUB', claim.channel)[2]
    return tonumber(count)
  end

  -- Notifies a waiter. Returns whether the message was published.
  local function notify(id, claim, kind, token, expiry)
    if claim.channel == '-' then return false end
    local reply = redis.pcall('PUBLISH', claim.channel,
      table.concat({ id, kind, int(token), int(us), int(expiry) }, ' '))
    return type(reply) == 'number'
  end

  -- Grants the free lock to a waiter other than the caller. Returns whether the waiter must send its claim again.
  --
  -- A waiter counts as alive if it sent its claim within the last second and its channel has a subscriber. A subscriber
  -- alone proves nothing, since a stopped process keeps its connections. A live waiter gets the lock for its ttl. One
  -- that may be dead gets a trial grant: the lock for two seconds. If it is alive, it sends its claim again, and gets
  -- the lock for its ttl. Otherwise, the next waiter gets the lock after the two seconds. A waiter whose channel has no
  -- subscriber is skipped.
  local function grantTo(id, claim, unreachable)
    if unreachable[claim.channel] then return true end
    local subscribers, silence, trial = countSubscribers(claim), now - claim.askedAt, math.min(2000, claim.ttl)
    if subscribers == 0 then
      unreachable[claim.channel] = true
      return true
    end
    local isAlive = subscribers and silence >= 0 and silence <= 1000
    local token, ttl = reserveTokens(claim.fences), isAlive and claim.ttl or trial
    if notify(id, claim, isAlive and 'grant' or 'trial', token, now + ttl) and isAlive then
      removeWaiter(id)
      addHolder(id, claim.mode, claim.permits, ttl)
      return false
    end
    claim.onTrial = true
    writeClaim(id, claim)
    addHolder(id, claim.mode, claim.permits, trial)
    return true
  end

  -- Passes over a waiter that has had its turn, but has not confirmed it. Returns whether the waiter stays in the
  -- queue.
  --
  -- Every later grant step reads such a waiter again, and a dead process can leave thousands of shared waiters, but
  -- only one exclusive waiter. So a shared waiter stays only near the front of the queue. A removed waiter can still
  -- confirm its trial grant. If it has none, its next claim joins the end of the queue.
  local function passOver(id, claim, position)
    local keptPlaces = 8
    if claim.mode == 'x' or position < keptPlaces then return true end
    removeWaiter(id)
    return false
  end

  -- When the next lease expires, unless it is renewed.
  local function nextExpiry()
    local left = redis.call('PTTL', lock)
    if left == -1 then return math.huge end -- a key without an expiry, which this script did not write
    if left >= 0 then return now + left end
    local first = redis.call('ZRANGEBYSCORE', shared, limits, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)
    return tonumber(first[2]) or now
  end

  -- The grant step: grants the lock to the first waiters until it is no longer free. Returns the first token if the
  -- caller was granted the lock, and whether no live waiter is left. Only then may a claim that does not wait acquire
  -- the lock.
  --
  -- Tells the first remaining waiter to retry when the current lease expires, unless it retries earlier anyway. If that
  -- waiter may be dead, tells the next ones as well, four in all.
  local function grantStep(caller)
    removeExpiredHolders()
    local token, leaseEnd, lastExpiry, unreachable, from, retries = nil, nil, 0, {}, 0, 0
    while true do
      local ids = redis.call('ZRANGE', queue, from, from + 31)
      if #ids == 0 then
        if from > 0 then -- the remaining waiters may all be dead, so the keys expire with the last one
          redis.call('PEXPIREAT', queue, int(lastExpiry))
          redis.call('PEXPIREAT', claims, int(lastExpiry))
        end
        return token, retries == 0
      end
      for _, id in ipairs(ids) do
        local claim, stays = readClaim(id), false
        local expiry = claim and claim.askedAt + math.max(claim.ttl, 1000)
        if not claim or expiry < now then
          removeWaiter(id)
        elseif claim.onTrial then
          -- It has not confirmed its trial grant: skipped until it sends its claim again.
          stays = true
        elseif retries > 0 or not isFree(claim.mode, claim.permits) then
          leaseEnd = leaseEnd or nextExpiry()
          if id == caller or retries == 4 or leaseEnd >= claim.askedAt + claim.ttl / 3 then return token, false end
          notify(id, claim, 'retry', 0, leaseEnd)
          if now - claim.askedAt <= 1000 and countSubscribers(claim) ~= 0 then return token, false end
          retries = retries + 1
          stays = true
        elseif id == caller then
          token = reserveTokens(claim.fences)
          removeWaiter(id)
          addHolder(id, claim.mode, claim.permits, claim.ttl)
        else
          local isUnconfirmed = grantTo(id, claim, unreachable)
          if isUnconfirmed then stays = passOver(id, claim, from) end
        end
        if stays then
          from = from + 1
          lastExpiry = math.max(lastExpiry, expiry)
        end
      end
    end
  end`;
