/*
 * Tickets: a process detaches an exclusive lock, and another process takes it over with `resume`.
 *
 * The lock passes from one holder to the next without becoming free. The ids of a ticket family begin with the same 24
 * characters. The last fencing token orders the takeovers, so that a delayed request cannot take the lock from a newer
 * holder.
 *
 * ARGV: `resume id ttl fences rest`, where `rest` is the string `token from`. A negative token requests the next
 * fencing token, and `from` is the holder to take the lock from.
 */

/** Defines `isFamily` and `resume`. */
export const RESUME = `
  local function isFamily(holder, id)
    return holder and holder:sub(1, 24) == id:sub(1, 24)
  end

  -- Takes over the lock from a holder of the same ticket family, or from the holder "from". Returns the first token, or
  -- 0. A repeated request keeps its token. A request for the next token must name the last one, or a delayed request
  -- could take the lock from a newer attempt.
  local function resume(id, ttl, fences, rest)
    local holder, last = redis.call('GET', lock), tonumber(redis.call('GET', fence)) or 0
    local exact, token, from = rest:match('^(=?)(%S+) ?(%S*)$')
    token = tonumber(token)
    local isBefore = isFamily(holder, id)
    if from ~= '' then isBefore = holder == id or (holder or ''):sub(1, 36) == from end
    if not isBefore then return 0 end
    if holder == id and last > 0 then
      token = last
    elseif token > last then
      setLastToken(token + fences - 1)
    elseif token > 0 then
      return 0
    elseif from == '' and token ~= -1 - last then
      return -1 - last
    else
      token = reserveTokens(fences)
    end
    addHolder(id, 'x', 0, exact == '=' and ttl or atLeast(id, ttl))
    grantStep(nil) -- the lease may end earlier than the waiters were told
    return token
  end`;
